package com.example.shop;

import static org.assertj.core.api.Assertions.assertThat;

import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;

@SpringBootTest
class CustomersApplicationTest {
  @Test
  void aRenamedCustomerIsFound(@Autowired Customers customers) {
    var customer = customers.save(new Customer());
    customer.rename("SpringBootTest");
    customers.save(customer);

    assertThat(customers.countByName("SpringBootTest")).isOne();
  }
}
