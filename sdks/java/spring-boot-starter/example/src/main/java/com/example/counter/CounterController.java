package com.example.counter;

import io.callboard.sdk.ActorId;
import io.callboard.sdk.Client;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestParam;
import org.springframework.web.bind.annotation.RestController;

@RestController
class CounterController {
  private final Client client;

  CounterController(Client client) {
    this.client = client;
  }

  @PostMapping("/counters/{key}")
  long add(@PathVariable String key, @RequestParam long amount) {
    return client.call(ActorId.of("Counter", key), CounterApplication.ADD, amount);
  }
}
