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
    <maven.compiler.release>25</maven.compiler.release>
    <project.build.sourceEncoding>UTF-8</project.build.sourceEncoding>
    <!-- One version for protoc and the runtime: the one that Spring Boot 4.1 selects. Generated code fails to load on an
         older runtime, and protoc rejects the descriptor.proto of a newer one. -->
    <protobuf.version>4.34.2</protobuf.version>
    <grpc.version>1.86.0</grpc.version>
    <jackson.version>2.23.1</jackson.version>
    <!-- The oldest version that the README supports. Frameworks often dictate an application's Jackson version. -->
    <jackson.oldest.version>2.16.2</jackson.oldest.version>
    <hash4j.version>0.32.0</hash4j.version>
    <opentelemetry.version>1.69.1</opentelemetry.version>
    <junit.version>6.1.3</junit.version>
  </properties>

  <build>
    <pluginManagement>
      <plugins>
        <plugin>
          <groupId>io.github.ascopes</groupId>
          <artifactId>protobuf-maven-plugin</artifactId>
          <version>5.1.14</version>
          <configuration>
            <protoc>${protobuf.version}</protoc>
          </configuration>
        </plugin>
        <plugin>
          <groupId>org.apache.maven.plugins</groupId>
          <artifactId>maven-compiler-plugin</artifactId>
          <version>3.16.0</version>
        </plugin>
        <plugin>
          <groupId>org.apache.maven.plugins</groupId>
          <artifactId>maven-resources-plugin</artifactId>
          <version>3.5.0</version>
        </plugin>
        <plugin>
          <groupId>org.apache.maven.plugins</groupId>
          <artifactId>maven-surefire-plugin</artifactId>
          <version>3.7.0</version>
          <configuration>
            <trimStackTrace>false</trimStackTrace>
            <!-- The tests are too short to benefit from the optimising JIT compiler. -->
            <argLine>-XX:+UseSerialGC -XX:TieredStopAtLevel=1</argLine>
          </configuration>
        </plugin>
        <plugin>
          <groupId>org.apache.maven.plugins</groupId>
          <artifactId>maven-jar-plugin</artifactId>
          <version>3.5.1</version>
        </plugin>
        <plugin>
          <groupId>org.apache.maven.plugins</groupId>
          <artifactId>maven-dependency-plugin</artifactId>
          <version>3.11.0</version>
        </plugin>
        <plugin>
          <groupId>org.codehaus.mojo</groupId>
          <artifactId>build-helper-maven-plugin</artifactId>
          <version>3.9.1</version>
        </plugin>
      </plugins>
    </pluginManagement>
    <plugins>
      <plugin>
        <groupId>org.apache.maven.plugins</groupId>
        <artifactId>maven-enforcer-plugin</artifactId>
        <version>3.8.0</version>
        <executions>
          <execution>
            <goals>
              <goal>enforce</goal>
            </goals>
            <configuration>
              <rules>
                <requireMavenVersion>
                  <version>3.10</version>
                </requireMavenVersion>
              </rules>
            </configuration>
          </execution>
        </executions>
      </plugin>
    </plugins>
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
