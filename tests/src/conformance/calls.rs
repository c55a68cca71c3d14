//! A client program under test, paired with the fake gateway that it calls.

use std::time::Duration;

use callboard_proto::types::v1::{CallError, Retry};
use prost::Message;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::{
    channels::{IncomingPublication, IncomingSubscription},
    check::{Failure, ensure},
    fixture::{Fixture, START_TIMEOUT},
    gateway::{Event, IncomingCall, Transport},
    program::{Program, Role},
    server::FakeServer,
    tools::ControlCall,
};

/// A client program and its server.
#[derive(Debug)]
pub struct Client {
    /// The server.
    pub server: FakeServer,
    /// The program.
    pub program: Program,
    next_id: u64,
}

impl Client {
    /// Starts a server and a client program.
    ///
    /// # Errors
    /// Fails if either cannot be started.
    pub async fn start(fixture: &Fixture) -> Result<Self, Failure> {
        let server = fixture.server().await?;
        let program = fixture.program(Role::Client, &server)?;
        Ok(Client { server, program, next_id: 1 })
    }

    /// Builds an `add` command with a new id and no options.
    pub fn command(&mut self, transport: Transport) -> Value {
        let id = self.next_id;
        self.next_id += 1;
        add_command(id, transport)
    }

    /// Sends the program an `add` command with the extra fields in `more`. Returns the command's id.
    ///
    /// # Errors
    /// Fails if the command cannot be written to the program.
    pub async fn invoke(&mut self, transport: Transport, more: Value) -> Result<u64, Failure> {
        let mut command = self.command(transport);
        if let (Value::Object(command), Value::Object(more)) = (&mut command, more) {
            command.extend(more);
        }
        let id = command["id"].as_u64().unwrap_or_default();
        self.program.commands(&[command]).await?;
        Ok(id)
    }

    /// Waits for the next event at the gateway.
    ///
    /// # Errors
    /// Fails on timeout.
    pub async fn event(&mut self) -> Result<Event, Failure> {
        match timeout(START_TIMEOUT, self.server.events.recv()).await {
            Ok(Some(event)) => Ok(event),
            _ => Err(Failure(format!("the gateway received nothing within {START_TIMEOUT:?}"))),
        }
    }

    /// Waits for the next call, skipping other events.
    ///
    /// # Errors
    /// Fails on timeout.
    pub async fn call(&mut self) -> Result<IncomingCall, Failure> {
        loop {
            if let Event::Call(call) = self.event().await? {
                return Ok(*call);
            }
        }
    }

    /// Waits for the next publish request, skipping other events.
    ///
    /// # Errors
    /// Fails on timeout.
    pub async fn publication(&mut self) -> Result<IncomingPublication, Failure> {
        loop {
            if let Event::Publication(publication) = self.event().await? {
                return Ok(*publication);
            }
        }
    }

    /// Waits for the next subscription stream, skipping other events.
    ///
    /// # Errors
    /// Fails on timeout.
    pub async fn subscription(&mut self) -> Result<IncomingSubscription, Failure> {
        loop {
            if let Event::Subscription(subscription) = self.event().await? {
                return Ok(*subscription);
            }
        }
    }

    /// Waits for the next control call, and decodes its request.
    ///
    /// # Errors
    /// Fails on timeout, or if the call is not for `method`.
    pub async fn control<M: Message + Default>(
        &mut self,
        method: &str,
    ) -> Result<(M, ControlCall), Failure> {
        loop {
            if let Event::Control(call) = self.event().await? {
                return Ok((call.request(method)?, *call));
            }
        }
    }

    /// Sends the program the command `op` with the given fields. Returns the command's id.
    ///
    /// # Errors
    /// Fails if the command cannot be written to the program.
    pub async fn send_command(&mut self, op: &str, fields: Value) -> Result<u64, Failure> {
        let id = self.next_id;
        self.next_id += 1;
        let mut command = json!({"op": op, "id": id});
        if let (Value::Object(command), Value::Object(fields)) = (&mut command, fields) {
            command.extend(fields);
        }
        self.program.commands(&[command]).await?;
        Ok(id)
    }

    /// Waits for the next result, which must belong to the command `id`.
    ///
    /// # Errors
    /// Fails on timeout, or if the result belongs to another command.
    pub async fn outcome(&mut self, id: u64) -> Result<Value, Failure> {
        let result = self.program.result().await?;
        let right = result["id"].as_u64() == Some(id);
        ensure(right, format!("expected the result of command {id}, got {result}"))?;
        Ok(result)
    }

    /// Waits for the command `id` to succeed, and returns its reply.
    ///
    /// # Errors
    /// Fails if the command failed.
    pub async fn ok(&mut self, id: u64) -> Result<Value, Failure> {
        let result = self.outcome(id).await?;
        match result.get("ok") {
            Some(reply) if result.get("error").is_none() => Ok(reply.clone()),
            _ => Err(Failure(format!("command {id} should have succeeded: {result}"))),
        }
    }

    /// Waits for the command `id` to fail, and returns its error.
    ///
    /// # Errors
    /// Fails if the command succeeded.
    pub async fn failed(&mut self, id: u64) -> Result<Value, Failure> {
        let result = self.outcome(id).await?;
        match result.get("error") {
            Some(error) if result.get("ok").is_none() => Ok(error.clone()),
            _ => Err(Failure(format!("command {id} should have failed: {result}"))),
        }
    }

    /// Closes the program's input, and checks that the program exits without making another call.
    ///
    /// # Errors
    /// Fails if a call arrives, or if the program does not exit with code 0.
    pub async fn no_more_calls(&mut self) -> Result<(), Failure> {
        self.program.no_more_commands();
        let status = self.program.wait_for_exit(START_TIMEOUT).await?;
        ensure(status.success(), format!("the client program exited with {status}"))?;
        match timeout(Duration::from_millis(50), self.call()).await {
            Ok(Ok(call)) => Err(Failure(format!("unexpected extra call: {:?}", call.request))),
            _ => Ok(()),
        }
    }
}

/// Builds an `add` command without options.
pub fn add_command(id: u64, transport: Transport) -> Value {
    json!({
        "op": "invoke", "id": id, "type": "Counter", "key": "k", "action": "add",
        "argument": {"amount": 1}, "transport": transport.name(),
    })
}

/// Builds an error as the server would report it.
pub fn server_error(reason: &str, code: i32, retry: Retry) -> CallError {
    CallError {
        code,
        reason: reason.to_owned(),
        message: format!("{reason} by the script"),
        retry: retry.into(),
        ..CallError::default()
    }
}
