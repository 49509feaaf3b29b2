package com.example.shop;

import org.springframework.data.repository.CrudRepository;

interface Customers extends CrudRepository<Customer, Integer> {
  int countByName(String name);
}
