//! The baseline: a bare tonic unary echo. Throughput is reported as a ratio to it, so that results from different
//! machines are comparable.

use tonic::{Request, Response, Status};

use crate::{
    cli::EchoArgs,
    error::Error,
    measure::{self, Event},
    wire::{
        self,
        echo::{
            EchoRequest, EchoResponse,
            echo_service_server::{EchoService, EchoServiceServer},
        },
    },
};

struct Echo;

#[tonic::async_trait]
impl EchoService for Echo {
    async fn echo(&self, request: Request<EchoRequest>) -> Result<Response<EchoResponse>, Status> {
        let payload = request.into_inner().payload;
        Ok(Response::new(EchoResponse { payload }))
    }
}

/// Serves until the process exits. Reports the listening address in an event.
pub(crate) async fn serve(args: &EchoArgs) -> Result<(), Error> {
    let (incoming, address) = wire::listen(args.port).await?;
    measure::emit(&Event::Listening { address: address.to_string() })?;
    wire::server().add_service(EchoServiceServer::new(Echo)).serve_with_incoming(incoming).await?;
    Ok(())
}
