package com.example.shop;

import com.example.shop.outbox.Outbox;
import jakarta.persistence.*;
import java.util.UUID;
import org.springframework.data.domain.AbstractAggregateRoot;

@Entity
@Table(name = "shop_order")
public class Order extends AbstractAggregateRoot<Order> {
  @Id private UUID id;
  private String customer;
  private int cents;
  private boolean shipped;

  protected Order() {}

  public Order(UUID id, String customer, int cents) {
    this.id = id;
    this.customer = customer;
    this.cents = cents;
  }

  public void ship() {
    shipped = true;
    registerEvent(new Shipped(id));
  }

  public record Placed(UUID orderId, String customer, int cents) {}

  public record Shipped(UUID orderId) implements Outbox.Event {
    @Override
    public Outbox.Message toMessage() {
      return new Outbox.Message("shipments", "order.shipped.v1", this).group(orderId);
    }
  }
}
