package com.example.shop;

import com.zaxxer.hikari.SQLExceptionOverride;
import java.sql.SQLException;

public class EvictReadOnly implements SQLExceptionOverride {
  @java.lang.Override
  public Override adjudicate(SQLException error) {
    return "25006".equals(error.getSQLState()) ? Override.MUST_EVICT : Override.CONTINUE_EVICT;
  }
}
