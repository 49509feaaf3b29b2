# `make docs` makes destinations of these samples, and writes the relay's verdict on each to destination-verdicts.ndjson.
# The tests of the deploy command, the CDK and Terraform must reach the same verdicts. All of them assume that sources are set.

# Every sample is tried with each of these.
Targets:
  queue: arn:aws:sqs:eu-west-1:123456789012:orders
  fifo_queue: arn:aws:sqs:eu-west-1:123456789012:orders.fifo
  topic: arn:aws:sns:eu-west-1:123456789012:events
  fifo_topic: arn:aws:sns:eu-west-1:123456789012:events.fifo
  bus: arn:aws:events:eu-west-1:123456789012:event-bus/shop.fifo
  custom_bus: arn:aws:events:eu-west-1:123456789012:event-busv2/shop/abcdefghij0123456789abcde

# Each value is tried alone, and with each value of every other option.
Pairs:
  max_bytes: [2048]
  fair: [true, false]
  envelope: [raw, cloudevents]
  source: [/shop]
  detail_type: [Order Changed]
  claim_check: ["s3://bodies/large"]
  claim_check_above: [2048]
  batch_groups: [true, false]
  max_age: [10m]
  on_dead: [continue, hold]
  detail: [payload]
  type_attribute: [eventType]
  subject_from: [type]
  ordered_groups: [true, false]
  binary_headers: [[_datadog]]

# Each value is tried together with the options in `with`. A text such as "a{x*300}" has 300 of the letter x.
Values:
  - option: name
    values: ["", "*", "**", " a ", é, "{é*128}", "{n*129}", aws.orders, AWS.orders, "to-{source}", "a\nb"]
  - { option: name, with: { source: shop }, values: [aws.orders] }
  - option: target
    values:
      - arn:aws-cn:sqs:cn-north-1:123456789012:a_b-c
      - arn:aws:sqs:eu-west-1:123456789012:orders-{source}.fifo
      - arn:aws:sqs:eu-west-1:123456789012:orders-${source}
      - arn:aws:sqs:eu-west-1:123456789012:orders-{tenant}
      - arn:aws:sqs:eu-west-1:123456789012:orders*
      - "arn:aws:sqs:eu-west-1:123456789012:"
      - arn:aws:sqs::123456789012:orders
      - arn:aws:sns:eu-west-1:123456789012:events:subscription
      - arn:aws:kinesis:eu-west-1:123456789012:stream
      - arn:aws:events:eu-west-1:123456789012:rule/shop
      - arn:aws:events:eu-west-1:123456789012:event-bus/aws.partner/a/b
      - arn:aws:events:eu-west-1:123456789012:event-busv2/shop
      - arn:aws:events:eu-west-1:123456789012:event-busv2/shop/short
      - arn:aws:events:eu-west-1:123456789012:event-busv2/-shop/{a*25}
      - arn:aws:events:eu-west-1:1:event-busv2/shop/{a*25}
      - orders
      - ""
  - { option: max_bytes, values: [-1, 0, 256, 1023, 1024, 1048576, 1048577] }
  - { option: envelope, values: ["", Raw, xml] }
  - { option: on_dead, values: ["", Hold, stop, "hold\n"] }
  - { option: on_dead, with: { fair: true, ordered_groups: false }, values: [continue, hold] }
  - { option: on_dead, with: { batch_groups: false, ordered_groups: true }, values: [continue, hold] }
  - { option: batch_groups, with: { fair: true, ordered_groups: false }, values: [true, false] }
  - { option: detail, values: ["", wrapped, payload_with_id, Payload] }
  - option: max_age
    values: ["", "0", "600", 0s, 1s, 010m, 1h30m, " 1h 30m ", 10 minutes, 2w, 1month, 3650d, 3650d 1s, 3651d, 9y, 10y, 1.5h, 1.001h, 0.5s,
             1.h, 2000ms, 1500ms, 30M, 10H, 1 30m, 1y6m, 1y 6min, 1year 6m, 1day 6m, -1s, 10x, "{9*30}d"]
  - option: claim_check
    values: ["", bodies, "s3://bodies", "s3://bodies/", "s3://bodies/a/b.c_D-/", "s3://bodies/{source}", "s3://bodies/a//b",
             "s3://bodies/a=b", "s3://bodies/*", "s3://bodies/..", "s3://bodies/./a", "s3://bodies/...", "s3://bodies/{p*512}",
             "s3://bodies/{p*512}/", "s3://bodies/{p*513}", "s3://ab", "s3://Bodies", "s3://a..b", "s3://bodies-", "s3://{b*63}", "s3://{b*64}"]
  - { option: claim_check_above, with: { claim_check: "s3://bodies" }, values: [-1, 0, 262144, 262145, 1048576, 1048577] }
  - { option: claim_check_above, with: { claim_check: "s3://bodies", max_bytes: 300000 }, values: [300000, 300001] }
  - option: source
    with: { envelope: cloudevents }
    values: ["", "https://shop.example.com/a?b=c#[d]", a b, é, "%C3%A4", "10%", "%G0", 'a"b', aws.shop, "{s*1024}", "{s*1025}",
             "/shop/{source}", "/shop/${source}", "/shop/{tenant}", /shop/$source, /shop/$(source), /shop/$resource]
  - option: source
    values: ["", shop.orders, aws.shop, AWS.shop, a b, é, "{s*256}", "{s*257}", "shop.{source}", "shop.<tenant>"]
  - option: detail_type
    values: ["", " ", "\u00a0\u2003", " é ", "a\n", "a\u0085", "{é*128}", "{d*129}", "Of {source}", "{source}{source}", "a${source}",
             "a%{source}", "{{source}}", "{Source}", "{source", "source}", "{my_tenant_id}", $TENANT, $my_source, $_source, a$source,
             "%TENANT_ID%", "%tenant", "<source>", "Event<Order>", "{resource}", "{id} source", "GET /orders/{id}", Order$Paid, 10% off]
  - option: type_attribute
    values: ["", a.b-c_1, awsType, AWS.type, amazon.type, .a, a., a..b, a b, é, "{n*256}", "{n*257}", "{source}", Message_Type, message_id,
             message_type, content_type, correlation_id, traceparent, tracestate, outbox_source, content_transfer_encoding,
             ExtendedPayloadSize, SQSLargePayloadSize, "outbox_{source}"]
  - { option: subject_from, values: ["", Type, subject, "header:", "header:type", "header:a b", "header:message_id", "header:{n*256}", "header:{n*257}"] }
  - { option: binary_headers, values: [[], [a, b], [a, a], [""], [a, a b], [message_id]] }
