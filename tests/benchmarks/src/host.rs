//! The bench host: three small actor types without the overhead of an SDK. A node's performance with this host is an
//! upper bound for any other host.

pub(crate) mod actors;
pub(crate) mod tally;

use callboard_host::{Session, hello};
use callboard_proto::{
    host::v1::{Register, host_service_client::HostServiceClient},
    types::v1::ActorTypeDefinition,
};
use futures::future::try_join_all;
use tonic::transport::Channel;

use crate::{
    cli::HostArgs,
    error::Error,
    measure::{self, Event},
    wire::{self, MESSAGE_BYTES_MAX},
};

/// Connects, registers, and runs turns until the node ends the session.
pub(crate) async fn run(args: &HostArgs) -> Result<(), Error> {
    let sessions = try_join_all(args.server.split(',').map(async |server| {
        let channel = wire::connect_over(server, args.ca.as_deref()).await?;
        join_over(channel, &args.system, args.credits, actors::definitions(args.idle_timeout_ms))
            .await
    }))
    .await?;
    measure::emit(&Event::Registered)?;
    try_join_all(sessions.into_iter().map(serve)).await.map(drop)
}

/// Connects as a new host, and returns once the node has registered the types.
pub(crate) async fn join(
    server: &str,
    system: &str,
    credits: u32,
    types: Vec<ActorTypeDefinition>,
) -> Result<Session, Error> {
    join_over(wire::connect(server).await?, system, credits, types).await
}

async fn join_over(
    channel: Channel,
    system: &str,
    credits: u32,
    types: Vec<ActorTypeDefinition>,
) -> Result<Session, Error> {
    let register =
        Register { register_id: 1, system: system.to_owned(), types, ..Register::default() };
    offer(channel, credits, register).await
}

/// Opens a host session and sends the given registration.
pub(crate) async fn offer(
    channel: Channel,
    credits: u32,
    register: Register,
) -> Result<Session, Error> {
    let client = HostServiceClient::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX);
    let mut session = Session::open(client, hello("callboard-bench", credits)).await?;
    session.register(register).await?;
    Ok(session)
}

/// Runs turns until the node ends the session.
pub(crate) async fn serve(mut session: Session) -> Result<(), Error> {
    loop {
        session.serve(&actors::act).await?;
    }
}
