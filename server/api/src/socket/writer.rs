//! Writes a socket's frames and heartbeats. Its queue is short, so a slow client pauses its own streams.

use std::time::Duration;

use callboard_data_plane::budget::{Budget, MemoryCategory, MemoryReservation};
use futures::{Sink, SinkExt as _};
use tokio::{
    sync::mpsc,
    time::{Instant, MissedTickBehavior, interval_at, timeout},
};
use tokio_tungstenite::tungstenite::{Bytes, Message};

use super::frames::NodeFrame;

/// The maximum number of frames in the queue. In addition, each request may hold one frame while it waits.
const QUEUED_FRAMES_MAX: usize = 16;
/// The interval between pings. Proxies close idle connections after 30 to 60 seconds.
const PING_INTERVAL: Duration = Duration::from_secs(15);
/// How long a client may take to receive one frame.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);

enum Command {
    Send(String, MemoryReservation),
    Flush,
}

/// The sending side of the queue. Cheap to clone.
#[derive(Clone)]
pub(super) struct Output {
    queue: mpsc::Sender<Command>,
    memory: Budget,
}

/// The receiving side of the queue.
pub(super) struct Writer(mpsc::Receiver<Command>);

pub(super) fn queue(memory: Budget) -> (Output, Writer) {
    let (queue, commands) = mpsc::channel(QUEUED_FRAMES_MAX);
    (Output { queue, memory }, Writer(commands))
}

impl Output {
    /// Queues a frame, which counts against the memory budget until it is written.
    pub(super) async fn send(&self, frame: NodeFrame) {
        let text = frame.encode();
        drop(frame);
        let reservation = self.memory.reserve(MemoryCategory::Replies, text.len());
        let _socket_closed = self.queue.send(Command::Send(text, reservation)).await;
    }

    /// Queues a flush of the frames that the WebSocket library has generated itself.
    pub(super) async fn flush(&self) {
        let _socket_closed = self.queue.send(Command::Flush).await;
    }
}

impl Writer {
    /// Writes until every [`Output`] is dropped and the queue is empty, or until the connection fails.
    pub(super) async fn run(mut self, sink: &mut (impl Sink<Message> + Unpin)) {
        let mut pings = interval_at(Instant::now() + PING_INTERVAL, PING_INTERVAL);
        pings.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let (message, _reservation) = tokio::select! {
                command = self.0.recv() => match command {
                    Some(Command::Send(text, bytes)) => (Some(Message::text(text)), Some(bytes)),
                    Some(Command::Flush) => (None, None),
                    None => return,
                },
                _ = pings.tick() => (Some(Message::Ping(Bytes::new())), None),
            };
            let write = async {
                match message {
                    Some(message) if self.0.is_empty() => sink.send(message).await,
                    Some(message) => sink.feed(message).await,
                    None => sink.flush().await,
                }
            };
            if !matches!(timeout(WRITE_TIMEOUT, write).await, Ok(Ok(()))) {
                return;
            }
        }
    }
}
