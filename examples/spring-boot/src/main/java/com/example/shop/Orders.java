package com.example.shop;

import com.example.shop.outbox.Outbox;
import java.util.UUID;
import org.springframework.data.repository.CrudRepository;
import org.springframework.stereotype.Service;
import org.springframework.transaction.annotation.Transactional;

@Service
@Transactional(rollbackFor = Exception.class)
public class Orders {
  private final OrderRepository repository;
  private final Outbox outbox;

  Orders(OrderRepository repository, Outbox outbox) {
    this.repository = repository;
    this.outbox = outbox;
  }

  public void place(UUID id, String customer, int cents) {
    repository.save(new Order(id, customer, cents));
    var placed = new Order.Placed(id, customer, cents);
    outbox.enqueue(new Outbox.Message("orders", "order.placed.v1", placed).correlationId(id));
  }

  public void ship(UUID id) {
    var order = repository.findById(id).orElseThrow();
    order.ship();
    repository.save(order); // Publishes the order's domain events.
  }
}

interface OrderRepository extends CrudRepository<Order, UUID> {}
