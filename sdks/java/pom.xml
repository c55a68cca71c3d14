<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0"
         xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance"
         xsi:schemaLocation="http://maven.apache.org/POM/4.0.0 http://maven.apache.org/xsd/maven-4.0.0.xsd">
  <modelVersion>4.0.0</modelVersion>

  <groupId>io.callboard</groupId>
  <artifactId>callboard-java</artifactId>
  <version>0.3.0</version>
  <packaging>pom</packaging>
  <name>Callboard for Java</name>
  <description>Builds the SDK, its conformance host and the Java examples in one go.</description>

  <licenses>
    <license>
      <name>Apache-2.0</name>
      <url>https://www.apache.org/licenses/LICENSE-2.0.txt</url>
    </license>
  </licenses>

  <!-- The examples are standalone projects, like a user's. They are modules so that a fresh clone finds the SDK
       without installing it anywhere. -->
  <modules>
    <module>sdk</module>
    <module>conformance</module>
    <module>../../examples/incrementor/java</module>
    <module>../../examples/bank</module>
    <module>../../examples/order-saga/payment</module>
  </modules>

  <properties>
    <maven.compiler.release>17</maven.compiler.release>
    <project.build.sourceEncoding>UTF-8</project.build.sourceEncoding>
    <!-- One version for protoc and the runtime: the one that grpc-java is built against. -->
    <protobuf.version>3.25.9</protobuf.version>
    <grpc.version>1.85.1</grpc.version>
    <jackson.version>2.22.4</jackson.version>
    <!-- The oldest version that the README supports. Frameworks often dictate an application's Jackson version. -->
    <jackson.oldest.version>2.16.2</jackson.oldest.version>
    <hash4j.version>0.31.0</hash4j.version>
    <opentelemetry.version>1.57.0</opentelemetry.version>
    <junit.version>5.13.4</junit.version>
  </properties>

  <build>
    <pluginManagement>
      <plugins>
        <plugin>
          <groupId>io.github.ascopes</groupId>
          <artifactId>protobuf-maven-plugin</artifactId>
          <!-- The last line of releases that runs on Maven 3.8. -->
          <version>3.10.2</version>
          <configuration>
            <protocVersion>${protobuf.version}</protocVersion>
          </configuration>
        </plugin>
        <plugin>
          <groupId>org.apache.maven.plugins</groupId>
          <artifactId>maven-compiler-plugin</artifactId>
          <version>3.14.1</version>
        </plugin>
        <plugin>
          <groupId>org.apache.maven.plugins</groupId>
          <artifactId>maven-resources-plugin</artifactId>
          <version>3.3.1</version>
        </plugin>
        <plugin>
          <groupId>org.apache.maven.plugins</groupId>
          <artifactId>maven-surefire-plugin</artifactId>
          <version>3.5.4</version>
          <configuration>
            <trimStackTrace>false</trimStackTrace>
            <!-- The tests are too short to benefit from the optimising JIT compiler. -->
            <argLine>-XX:+UseSerialGC -XX:TieredStopAtLevel=1</argLine>
          </configuration>
        </plugin>
        <plugin>
          <groupId>org.apache.maven.plugins</groupId>
          <artifactId>maven-jar-plugin</artifactId>
          <version>3.4.2</version>
        </plugin>
        <plugin>
          <groupId>org.apache.maven.plugins</groupId>
          <artifactId>maven-dependency-plugin</artifactId>
          <version>3.8.1</version>
        </plugin>
        <plugin>
          <groupId>org.codehaus.mojo</groupId>
          <artifactId>build-helper-maven-plugin</artifactId>
          <version>3.6.1</version>
        </plugin>
      </plugins>
    </pluginManagement>
  </build>

  <profiles>
    <!-- A profile, so that other builds do not download Spring. -->
    <profile>
      <id>spring</id>
      <modules>
        <module>spring-boot-starter</module>
        <module>spring-boot-starter/example</module>
      </modules>
    </profile>
  </profiles>
</project>
