package com.example.shop;

import static org.assertj.core.api.Assertions.assertThat;

import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.data.jpa.test.autoconfigure.DataJpaTest;

@DataJpaTest
class CustomersSliceTest {
  @Test
  void aRenamedCustomerIsFound(@Autowired Customers customers) {
    var customer = customers.save(new Customer());
    customer.rename("DataJpaTest");
    customers.save(customer);

    assertThat(customers.countByName("DataJpaTest")).isOne();
  }
}
