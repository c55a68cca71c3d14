package io.callboard.sdk;

import static io.callboard.sdk.support.FakeSession.run;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.callboard.host.v1.NodeFrame;
import io.callboard.sdk.internal.TurnExecutor;
import io.callboard.sdk.support.FakeNode;
import io.callboard.sdk.support.FakeSession;
import io.callboard.sdk.support.HostLog;
import java.net.URL;
import java.net.URLClassLoader;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** Tests turns that wait for a thread, run for a long time, or block. */
@Timeout(180)
class TurnTimeTest {
  private final CountDownLatch release = new CountDownLatch(1);
  private final CountDownLatch atWork = new CountDownLatch(1);
  private final FakeNode node = new FakeNode();
  private final HostLog log = new HostLog();
  private final Host host =
      node.hostBuilder()
          .actor(
              JsonActor.define("T", String.class)
                  .initial(() -> "")
                  .action(
                      Action.json("block", Void.class, Void.class),
                      (context, none) -> {
                        atWork.countDown();
                        release.await();
                        return context.reply((Void) null);
                      })
                  .action(
                      Action.json("beat", Void.class, Void.class),
                      (context, none) -> {
                        for (int i = 0; i < 100; i++) {
                          context.heartbeat();
                        }
                        atWork.countDown();
                        release.await();
                        return context.reply((Void) null);
                      })
                  .build())
          .start();

  @AfterEach
  void close() {
    release.countDown();
    log.close();
    node.close();
    host.close();
  }

  private static NodeFrame.Builder hasty(NodeFrame.Builder run) {
    run.getRunBuilder().getTurnsBuilder(0).setTimeoutMs(300);
    return run;
  }

  @Test
  void aWaitingTurnSendsKeepalives() throws Exception {
    FakeSession session = node.session();
    session.send(run("T", "a", 1, "block", ""));
    // Discard any keepalive from the first turn, which sends one if its thread started late.
    atWork.await();
    session.drainKeepalives();
    session.send(hasty(run("T", "a", 2, "block", "")));
    assertEquals(2, session.alive().getTurnIds(0));
    assertEquals(2, session.alive().getTurnIds(0));
    release.countDown();
    assertEquals(1, session.result().getTurnId());
    assertEquals(2, session.result().getTurnId());
  }

  @Test
  void aHeartbeatIsPassedOnOnceASecondAtMost() throws Exception {
    FakeSession session = node.session();
    long sent = System.nanoTime();
    session.send(run("T", "a", 1, "beat", ""));
    assertEquals(1, session.alive().getTurnIds(0));
    atWork.await();
    int further = session.drainKeepalives();
    long seconds = TimeUnit.NANOSECONDS.toSeconds(System.nanoTime() - sent);
    assertTrue(further <= seconds, further + " more in " + seconds + " s");
    release.countDown();
    assertTrue(session.result().hasReply());
  }

  @Test
  void aTurnThatOutlastsItsCallersTimeoutIsInTheLogWhileItRuns() throws Exception {
    FakeSession session = node.session();
    session.send(hasty(run("T", "a", 1, "block", "")));
    String line = log.await("has run for");
    Matcher said = Pattern.compile("default:T/a block \\(attempt 1\\) has run for (\\d+) ms, over the timeout of 300 ms.*").matcher(line);
    assertTrue(said.matches() && Integer.parseInt(said.group(1)) >= 300, line);
    assertTrue(line.contains("over the timeout of 300 ms of its caller, which has stopped waiting"), line);
  }

  @Test
  void aTurnThatTheHostCannotRunIsLogged() throws Exception {
    FakeSession session = node.session();
    session.send(run("T", "a", 1, "gone", ""));
    assertEquals("UNKNOWN_ACTION", session.result().getError().getReason());
    log.await("default:T/a gone (attempt 1) failed: UNKNOWN_ACTION");
    NodeFrame.Builder unreadable = run("T", "a", 2, "block", "");
    unreadable.getRunBuilder().setStateFull(FakeSession.json("{\"total\":1}"));
    session.send(unreadable);
    assertEquals("STATE_UNREADABLE", session.result().getError().getReason());
    log.await("default:T/a block (attempt 1) failed: STATE_UNREADABLE");
  }

  @Test
  void blockedTurnsDoNotStarveOthersWhileOneIsCpuBound() throws Exception {
    int turns = 60;
    TurnExecutor threads = new TurnExecutor(2, turns);
    CountDownLatch allRun = new CountDownLatch(turns);
    threads.execute(
        () -> {
          while (allRun.getCount() > 0) {
            Thread.onSpinWait();
          }
        });
    for (int i = 0; i < turns; i++) {
      threads.execute(
          () -> {
            allRun.countDown();
            try {
              allRun.await();
            } catch (InterruptedException e) {
              Thread.currentThread().interrupt();
            }
          });
    }
    assertTrue(allRun.await(FakeNode.TIMEOUT_S, TimeUnit.SECONDS), allRun.getCount() + " turns found no thread");
    threads.shutdown();
  }

  @Test
  void actionsRunWithTheClassLoaderOfTheApplication() throws Exception {
    ClassLoader before = Thread.currentThread().getContextClassLoader();
    try (URLClassLoader application = new URLClassLoader("application", new URL[0], before)) {
      Thread.currentThread().setContextClassLoader(application);
      TurnExecutor threads = new TurnExecutor(2, 2);
      CompletableFuture<ClassLoader> seen = new CompletableFuture<>();
      threads.execute(() -> seen.complete(Thread.currentThread().getContextClassLoader()));
      assertEquals(application, seen.get(FakeNode.TIMEOUT_S, TimeUnit.SECONDS));
      threads.shutdown();
    } finally {
      Thread.currentThread().setContextClassLoader(before);
    }
  }
}
