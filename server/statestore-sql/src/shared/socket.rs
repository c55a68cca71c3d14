//! Configures the driver's TCP sockets.
//!
//! The driver has no option for keepalive or `TCP_USER_TIMEOUT`. Without them, an idle connection to a dead machine
//! stays open for hours. This module therefore finds the driver's sockets among the process's open files.
//! `server/decisions/sockets-of-the-database-driver.md` discusses the alternatives.

use std::{
    fs,
    os::fd::{BorrowedFd, OwnedFd, RawFd},
    time::Duration,
};

use socket2::{Domain, Socket, TcpKeepalive};

/// The directory that lists the process's open files, on Linux and other Unix systems.
const OPEN_FILES: &str = "/dev/fd";

/// Configures every TCP socket of this process that is connected to `port`, so that it detects a dead peer within
/// `timeout`. Called after each new connection.
pub(crate) fn tune(port: u16, timeout: Duration) {
    for socket in sockets_connected_to(port) {
        // The operating system takes the keepalive intervals in whole seconds.
        let pause = timeout.max(Duration::from_secs(1));
        let keepalive = TcpKeepalive::new().with_time(pause).with_interval(pause);
        let set = socket.set_tcp_keepalive(&keepalive);
        #[cfg(target_os = "linux")]
        let set = set.and_then(|()| socket.set_tcp_user_timeout(Some(pause)));
        if let Err(error) = set {
            // The peer may have disconnected already. The next statement reports that.
            tracing::debug!(%error, "failed to configure a database socket");
        }
    }
}

fn sockets_connected_to(port: u16) -> Vec<Socket> {
    let Ok(files) = fs::read_dir(OPEN_FILES) else {
        return vec![];
    };
    let numbers: Vec<RawFd> =
        files.flatten().filter_map(|file| file.file_name().to_str()?.parse().ok()).collect();
    let leads = |socket: &Socket| {
        let is_ip = matches!(socket.domain(), Ok(Domain::IPV4 | Domain::IPV6));
        let peer = socket.peer_addr().ok().and_then(|address| address.as_socket());
        is_ip && peer.is_some_and(|address| address.port() == port)
    };
    numbers.into_iter().filter_map(duplicate).map(Socket::from).filter(leads).collect()
}

/// Duplicates a file descriptor. The duplicate stays valid even if the original is closed or reused.
fn duplicate(number: RawFd) -> Option<OwnedFd> {
    #[expect(
        unsafe_code,
        reason = "the descriptor was just listed; if it has been closed since, duplicating fails, and if it has been \
             reused, the other file is inspected and left unchanged"
    )]
    // SAFETY: the borrow ends with this statement, and duplicating neither reads, writes nor closes the file.
    let borrowed = unsafe { BorrowedFd::borrow_raw(number) };
    borrowed.try_clone_to_owned().ok()
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn sockets_that_lead_to_the_port_are_watched_and_others_are_left_alone() {
        let server = TcpListener::bind("127.0.0.1:0").expect("a port");
        let other = TcpListener::bind("127.0.0.1:0").expect("a port");
        let connect = |to: &TcpListener| {
            TcpStream::connect(to.local_addr().expect("bound")).expect("connect")
        };
        let first = connect(&server);
        let second = connect(&server);
        let foreign = connect(&other);
        let port = server.local_addr().expect("bound").port();
        tune(port, Duration::from_millis(800));
        let is_watched = |socket| socket2::SockRef::from(socket).keepalive().expect("open");
        assert!(is_watched(&first) && is_watched(&second));
        assert!(!is_watched(&foreign));
    }
}
