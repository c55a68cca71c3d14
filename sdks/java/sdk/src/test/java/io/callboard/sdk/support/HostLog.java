package io.callboard.sdk.support;

import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.logging.Handler;
import java.util.logging.LogRecord;
import java.util.logging.Logger;
import java.util.logging.SimpleFormatter;

/** Captures the host's log until it is closed. */
public final class HostLog extends Handler implements AutoCloseable {
  private final BlockingQueue<String> lines = new LinkedBlockingQueue<>();
  // A strong reference, because the log manager holds loggers only weakly.
  private final Logger log = Logger.getLogger("io.callboard.host");

  private final SimpleFormatter text = new SimpleFormatter();

  /** Starts capturing. */
  public HostLog() {
    log.addHandler(this);
  }

  /** Returns the queue of unread lines. */
  public BlockingQueue<String> lines() {
    return lines;
  }

  /** Waits for a line that contains the text, and discards the lines before it. */
  public String await(String text) throws InterruptedException {
    String line = "";
    while (!line.contains(text)) {
      line = FakeNode.takeOrFail(lines, "a log line with " + text);
    }
    return line;
  }

  @Override
  public void publish(LogRecord record) {
    lines.add(text.formatMessage(record));
  }

  @Override
  public void flush() {}

  @Override
  public void close() {
    log.removeHandler(this);
  }
}
