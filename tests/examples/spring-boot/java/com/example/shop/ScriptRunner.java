package com.example.shop;

import org.springframework.core.io.FileSystemResource;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.datasource.init.ResourceDatabasePopulator;
import org.springframework.jdbc.datasource.init.ScriptUtils;

/** Runs a file as Spring runs schema.sql. The script `check` passes a JDBC URL and the file. */
class ScriptRunner {
  public static void main(String[] args) {
    var user = System.getenv("DB_USER");
    var database = new DriverManagerDataSource(args[0], user, System.getenv("DB_PASSWORD"));

    var runner = new ResourceDatabasePopulator(new FileSystemResource(args[1]));
    runner.setSeparator(ScriptUtils.EOF_STATEMENT_SEPARATOR);
    runner.execute(database);
  }
}
