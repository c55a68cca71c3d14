"""Runs suites in the order that the scheduler picks, prints results, and records successes."""

import sys
import time
from collections.abc import Sequence
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from dataclasses import dataclass

from . import machine, report
from .executor import Executor
from .inputs import Repository
from .manifest import Job, Manifest
from .passes import Pass, PassCache
from .results import Result, Status
from .scheduler import Budget, Scheduler

# The minimum number of job slots. Each suite already runs its own tests in parallel, but a second
# suite can use the processors while the first one waits.
SLOTS_MIN = 2
SLOTS_MAX = 4


@dataclass(frozen=True)
class Driver:
    """Connects the scheduler, the executor and the pass cache."""

    manifest: Manifest
    repository: Repository
    cache: PassCache
    executor: Executor
    # The result of `inputs.context`.
    context: str

    def run(self, suites: Sequence[Job], budget: Budget | None = None) -> list[Result]:
        """Returns one result per suite, in the order of `suites`."""
        results: dict[str, Result] = {}
        for suite in suites:
            if reason := machine.unmet_need(suite):
                results[suite.name] = Result.not_run(suite.name, Status.SKIPPED, reason)
                print(report.row(results[suite.name]))
        slots = min(max(machine.processors() // 2, SLOTS_MIN), SLOTS_MAX)
        runnable = [suite for suite in suites if suite.name not in results]
        scheduler = Scheduler(runnable, self.manifest.setups, slots, budget)
        running: dict[Future[Result], Job] = {}
        with ThreadPoolExecutor(slots) as pool:
            try:
                while not scheduler.is_done:
                    decision = scheduler.next(time.monotonic())
                    if isinstance(decision, Job):
                        print(f"{'started':<9}{decision.name}")
                        running[pool.submit(self._run_job, decision)] = decision
                    elif isinstance(decision, Result):
                        results[decision.name] = decision
                        print(report.row(decision))
                    else:
                        future = wait(running, return_when=FIRST_COMPLETED).done.pop()
                        job, result = running.pop(future), future.result()
                        scheduler.finished(job, result.status)
                        results[job.name] = result
                        self._print(job, result)
            except BaseException:
                # Stop the jobs explicitly. Each runs in its own process session, so Ctrl-C does not
                # reach it.
                self.executor.interrupted.set()
                raise
        return [results[suite.name] for suite in suites]

    def _run_job(self, job: Job) -> Result:
        if job.group != "heavy":
            return self.executor.run(job)
        input_hash = self.repository.input_hash(job, self.context)
        result = self.executor.run(job)
        # Do not record the result if an input file changed during the run. The suite may have
        # tested a mix of the old and the new files.
        is_valid = input_hash == self.repository.input_hash(job, self.context)
        if is_valid and not self.executor.interrupted.is_set():
            self._record(result, input_hash)
        return result

    def _record(self, result: Result, input_hash: str) -> None:
        try:
            if result.status is Status.PASSED:
                self.cache.record(result.name, Pass(input_hash, time.time(), result.seconds))
            elif result.status is Status.FAILED:
                self.cache.revoke(result.name, input_hash)
        except OSError as error:
            print(f"warning: cannot record the result of {result.name}: {error}", file=sys.stderr)

    def _print(self, job: Job, result: Result) -> None:
        if result.status is Status.FAILED:
            log = self.executor.log_path(job)
            print(f"--- {job.name} failed. From {log}:")
            print(report.log_excerpt(log.read_text("utf-8", "replace")))
        print(report.setup_row(result) if job.is_setup else report.row(result))
