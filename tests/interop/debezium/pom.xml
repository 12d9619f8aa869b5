<?xml version="1.0" encoding="UTF-8"?>
<!--
  Names Debezium's engine and its connector for PostgreSQL, so that Maven fetches their jars; nothing
  is built. Capture.java uses the jars.
-->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>geoclaim</groupId>
  <artifactId>debezium-for-tests</artifactId>
  <version>1</version>
  <packaging>pom</packaging>

  <properties>
    <debezium.version>3.8.0.Final</debezium.version>
  </properties>

  <dependencies>
    <dependency>
      <groupId>io.debezium</groupId>
      <artifactId>debezium-embedded</artifactId>
      <version>${debezium.version}</version>
    </dependency>
    <dependency>
      <groupId>io.debezium</groupId>
      <artifactId>debezium-connector-postgres</artifactId>
      <version>${debezium.version}</version>
    </dependency>
  </dependencies>

  <build>
    <plugins>
      <plugin>
        <groupId>org.apache.maven.plugins</groupId>
        <artifactId>maven-dependency-plugin</artifactId>
        <version>3.11.0</version>
        <configuration>
          <includeScope>runtime</includeScope>
          <!-- Only what Capture.java needs: no web server and no compression libraries. -->
          <includeGroupIds>io.debezium,org.apache.kafka,org.apache.maven,org.postgresql,org.slf4j,com.datadoghq,com.fasterxml.jackson.core,com.fasterxml.jackson.module</includeGroupIds>
        </configuration>
      </plugin>
    </plugins>
  </build>
</project>
