//! A run with its stored journal, whose host is the test.

use callboard_proto::host::v1::{
    SignalOperation, StepOperation, StepReport, WorkflowRequest, node_frame::Frame, step_report,
    workflow_request::Request, workflow_response::Response,
};
use callboard_types::Tick;
use callboard_workflow::{Context, Entry, Metadata, Now, Run, RunState, Start, Value};

pub(crate) struct Fixture {
    pub(crate) run: Run,
    pub(crate) journal: Vec<bytes::Bytes>,
    /// The state of the latest commit.
    stored: RunState,
    elapsed_ms: u64,
    build: u32,
    /// The builds of the connected hosts.
    pub(crate) builds: &'static [u32],
    names: Vec<String>,
    check: u32,
    /// True if the host answers quick checks at once, as if the function had nothing more to request.
    pub(crate) is_prompt: bool,
    /// True if the node is handing over the run, or has lost its lease.
    pub(crate) is_leaving: bool,
}

/// The responses, each with the name of its request.
pub(crate) type Responses = Vec<(String, Option<Response>)>;

pub(crate) fn context(elapsed_ms: u64) -> Context<'static> {
    let wall = 1_000_000_i64.saturating_add_unsigned(elapsed_ms);
    let now = Now { wall, latest: wall, offset_ms: 0, tick: Tick(0).plus_millis(elapsed_ms) };
    Context { actor: ["default", "Flow", "r1"], now, ..Context::default() }
}

pub(crate) fn step() -> Request {
    Request::Step(StepOperation::default())
}

pub(crate) fn report(text: &str) -> Request {
    let outcome = Some(step_report::Outcome::Value(Value::json(&text).0));
    Request::Report(StepReport { outcome, ..StepReport::default() })
}

pub(crate) fn signal(name: &str) -> Request {
    Request::Signal(SignalOperation { signal: name.into(), ..Default::default() })
}

pub(crate) fn value(name: &str, text: &str) -> (String, Option<Response>) {
    (name.into(), Some(Response::Value(Value::json(&text).0)))
}

impl Fixture {
    pub(crate) fn start() -> Self {
        let mut cx = context(0);
        let start = Start {
            input: Value::json(&1),
            metadata: Metadata::new(),
            parent: None,
            seed: String::new(),
        };
        let run = Run::start(&mut cx, start);
        Self::load(&serde_json::json!(run.state()).to_string(), cx.changes.log)
    }

    /// Starts an execution of a stored run.
    pub(crate) fn load(state: &str, journal: Vec<bytes::Bytes>) -> Self {
        Self::load_on(0, state, journal)
    }

    fn load_on(build: u32, state: &str, journal: Vec<bytes::Bytes>) -> Self {
        let entries =
            journal.iter().map(|it| serde_json::from_slice(it).expect("an entry")).collect();
        let run = Run::load(serde_json::from_str(state).expect("a state"));
        let stored = run.state().clone();
        let mut this = Self {
            run,
            journal,
            stored,
            elapsed_ms: 0,
            build,
            builds: &[],
            names: Vec::new(),
            check: 0,
            is_prompt: true,
            is_leaving: false,
        };
        this.apply(|run, cx| {
            run.retry(cx, &Default::default(), "").expect("an unfinished run");
            assert!(run.begin_read());
            run.on_journal(cx, Ok(entries));
            run.on_dispatched(cx, 1);
        });
        this
    }

    /// Loads the run on a node that owns it after an outage of this length. It has no execution yet.
    pub(crate) fn after_outage(self, millis: u64) -> Self {
        let elapsed_ms = self.elapsed_ms + millis;
        let now = context(elapsed_ms).now;
        let mut run = Run::load(self.stored.clone());
        run.await_hosts(now.tick, now);
        Self { run, elapsed_ms, ..self }
    }

    pub(crate) fn entries(&self) -> Vec<Entry> {
        self.journal.iter().map(|it| serde_json::from_slice(it).expect("an entry")).collect()
    }

    /// Starts an execution of a run that has none.
    pub(crate) fn dispatch(&mut self) {
        let entries = self.entries();
        self.apply(|run, cx| {
            assert!(run.begin_read());
            run.on_journal(cx, Ok(entries));
            run.on_dispatched(cx, 2);
        });
    }

    pub(crate) fn after_crash(self) -> Self {
        self.deployed(0)
    }

    /// Starts an execution on a host with this build.
    pub(crate) fn deployed(self, build: u32) -> Self {
        Self::load_on(build, &serde_json::json!(self.run.state()).to_string(), self.journal)
    }

    pub(crate) fn apply(&mut self, input: impl FnOnce(&mut Run, &mut Context<'_>)) -> Responses {
        let mut cx = Context {
            build: self.build,
            builds: self.builds,
            is_draining: self.is_leaving,
            is_leaving: self.is_leaving,
            ..context(self.elapsed_ms)
        };
        input(&mut self.run, &mut cx);
        self.run.advance(&mut cx);
        if cx.changes.needs_commit() {
            self.stored = self.run.state().clone();
        }
        self.journal.extend(cx.changes.log);
        self.journal.drain(..usize::try_from(cx.changes.trim).expect("a short journal"));
        let mut responses = Vec::new();
        let mut is_asked = false;
        for frame in cx.changes.frames {
            match frame {
                Frame::IdleCheck(check) => {
                    self.check = check.number;
                    is_asked = check.quick;
                }
                Frame::WorkflowResponse(it) => {
                    responses.push((self.names[it.index as usize].clone(), it.response));
                }
                other => panic!("unexpected frame {other:?}"),
            }
        }
        if is_asked && self.is_prompt {
            responses.extend(self.answer_idle_check());
        }
        responses
    }

    pub(crate) fn request(&mut self, name: &str, request: Request) -> Responses {
        self.submit(name, request, false)
    }

    pub(crate) fn request_with_undo(&mut self, name: &str, request: Request) -> Responses {
        self.submit(name, request, true)
    }

    fn submit(&mut self, name: &str, request: Request, has_undo: bool) -> Responses {
        let index = u32::try_from(self.names.len()).expect("few requests");
        self.names.push(name.into());
        let request = WorkflowRequest {
            index,
            name: name.into(),
            request: Some(request),
            has_undo,
            ..Default::default()
        };
        self.apply(|run, cx| run.on_request(cx, request.into()))
    }

    pub(crate) fn run_step(&mut self, name: &str, result: &str) -> Responses {
        self.request(name, step());
        self.request(name, report(result))
    }

    pub(crate) fn send(&mut self, name: &str, text: &str) -> Responses {
        self.apply(|run, cx| run.signal(cx, name, Value::json(&text), "").expect("stored"))
    }

    pub(crate) fn wait(&mut self, millis: u64) -> Responses {
        self.elapsed_ms += millis;
        self.apply(|_, _| ())
    }

    pub(crate) fn answer_idle_check(&mut self) -> Responses {
        self.request("", Request::Idle(self.check))
    }

    pub(crate) fn warnings(&self) -> Vec<&str> {
        self.run.state().warnings.iter().map(|it| it.reason.as_str()).collect()
    }

    pub(crate) fn blocked(&self) -> Option<[&str; 3]> {
        let blocked = self.run.state().blocked.as_ref()?;
        Some([&blocked.reason, &blocked.recorded, &blocked.requested])
    }
}
