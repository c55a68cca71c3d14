package io.callboard.conformance;

/** The program that the conformance suite runs: a host by default, or a client if CALLBOARD_CONFORMANCE is "client". */
public final class Main {
  private Main() {}

  /**
   * Runs the host or the client.
   *
   * @param arguments ignored
   * @throws Exception on a fatal error; the process then exits with a non-zero code
   */
  public static void main(String[] arguments) throws Exception {
    if ("client".equals(System.getenv("CALLBOARD_CONFORMANCE"))) {
      ClientProgram.run();
    } else if ("archive".equals(System.getenv("CALLBOARD_CONFORMANCE"))) {
      // Most scenarios start the host, so the classes and lambdas of its actors belong in the archive too.
      HostProgram.builder();
      ClientProgram.loadClasses();
    } else {
      HostProgram.run();
    }
  }
}
