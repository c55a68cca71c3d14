package com.example.counter;

import io.callboard.sdk.Action;
import io.callboard.sdk.ActorError;
import io.callboard.sdk.ErrorCode;
import io.callboard.sdk.JsonActor;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;

/** A web application that hosts a counter. */
@SpringBootApplication
public class CounterApplication {
  static final Action<Long, Long> ADD = Action.json("add", Long.class, Long.class);

  @Bean
  JsonActor<Long> counter(@Value("${counter.limit:100}") long limit) {
    return JsonActor.define("Counter", Long.class)
        .initial(() -> 0L)
        .action(ADD, (context, amount) -> {
          long total = context.update(old -> Math.addExact(old, amount));
          if (total > limit) {
            throw new ActorError(ErrorCode.OUT_OF_RANGE, "OVER_LIMIT", "The limit is " + limit + ".");
          }
          return context.reply(total);
        })
        .build();
  }

  public static void main(String[] arguments) {
    SpringApplication.run(CounterApplication.class, arguments);
  }
}
