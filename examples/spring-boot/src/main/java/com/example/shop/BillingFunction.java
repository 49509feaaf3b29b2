package com.example.shop;

import com.amazonaws.services.lambda.runtime.Context;
import com.amazonaws.services.lambda.runtime.RequestHandler;
import com.amazonaws.services.lambda.runtime.events.SQSBatchResponse;
import com.amazonaws.services.lambda.runtime.events.SQSEvent;
import com.example.shop.outbox.LambdaInbox;
import org.springframework.boot.SpringApplication;
import org.springframework.context.ApplicationContext;

public class BillingFunction implements RequestHandler<SQSEvent, SQSBatchResponse> {
  private final ApplicationContext spring =
      SpringApplication.run(ShopApplication.class, "--spring.cloud.aws.sqs.enabled=false");
  private final LambdaInbox inbox = spring.getBean(LambdaInbox.class);
  private final Billing billing = spring.getBean(Billing.class);

  @Override
  public SQSBatchResponse handleRequest(SQSEvent event, Context context) {
    return inbox.consume(
        "billing", event, context, message -> billing.bill(message.type(), message.body()));
  }
}
