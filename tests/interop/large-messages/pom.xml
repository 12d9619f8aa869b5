<!-- The class path of BakdataRecord.java and AwsPointer.java:
     mvn -q -f pom.xml dependency:copy-dependencies -DoutputDirectory=DIR -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>geoclaim.interop</groupId>
  <artifactId>foreign</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>com.bakdata.kafka</groupId>
      <artifactId>large-message-serde</artifactId>
      <version>3.1.1</version>
      <exclusions>
        <!-- Only S3 is used. -->
        <exclusion><groupId>com.azure</groupId><artifactId>*</artifactId></exclusion>
        <exclusion><groupId>com.google.cloud</groupId><artifactId>*</artifactId></exclusion>
      </exclusions>
    </dependency>
    <dependency>
      <!-- large-message-serde does not load without it. -->
      <groupId>com.google.auth</groupId>
      <artifactId>google-auth-library-oauth2-http</artifactId>
      <version>1.61.0</version>
    </dependency>
    <dependency>
      <groupId>software.amazon.payloadoffloading</groupId>
      <artifactId>payloadoffloading-common</artifactId>
      <version>2.2.0</version>
      <exclusions>
        <!-- Older than the SDK that large-message-serde needs. -->
        <exclusion><groupId>software.amazon.awssdk</groupId><artifactId>*</artifactId></exclusion>
      </exclusions>
    </dependency>
    <dependency>
      <groupId>org.apache.kafka</groupId>
      <artifactId>kafka-clients</artifactId>
      <!-- large-message-serde needs a class that 4.4 lacks. -->
      <version>4.1.0</version>
    </dependency>
  </dependencies>
</project>
