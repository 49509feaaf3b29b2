package com.example.shop;

import jakarta.persistence.Entity;

@Entity
public class Customer extends BaseEntity {
  private String name;

  public void rename(String name) {
    this.name = name;
  }
}
