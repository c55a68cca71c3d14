package io.callboard.sdk.support;

import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.logging.Handler;
import java.util.logging.LogRecord;
import java.util.logging.Logger;
import java.util.logging.SimpleFormatter;

/** What a host says to whoever runs it, from now until it is closed. */
public final class HostLog extends Handler implements AutoCloseable {
  private final BlockingQueue<String> lines = new LinkedBlockingQueue<>();
  // Held, because the log manager forgets loggers that nobody has.
  private final Logger log = Logger.getLogger("io.callboard.host");

  private final SimpleFormatter text = new SimpleFormatter();

  /** Begins to listen. */
  public HostLog() {
    log.addHandler(this);
  }

  /** The lines so far that nobody has taken. */
  public BlockingQueue<String> lines() {
    return lines;
  }

  /** The next line, as somebody reads it. */
  public String next() throws InterruptedException {
    return FakeNode.patiently(lines, "a line of the log");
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
