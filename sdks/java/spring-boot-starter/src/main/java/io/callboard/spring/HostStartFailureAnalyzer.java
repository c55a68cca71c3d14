package io.callboard.spring;

import org.springframework.boot.diagnostics.AbstractFailureAnalyzer;
import org.springframework.boot.diagnostics.FailureAnalysis;

/** Shows a failed registration in Spring Boot's startup report instead of a stack trace. */
final class HostStartFailureAnalyzer extends AbstractFailureAnalyzer<HostStartException> {
  @Override
  protected FailureAnalysis analyze(Throwable failure, HostStartException cause) {
    return new FailureAnalysis(cause.getMessage(), cause.remedy(), cause);
  }
}
