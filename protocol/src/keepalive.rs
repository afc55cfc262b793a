//! TCP keepalives and the user timeout of a client's socket. Without them, the session of a client whose host has vanished
//! would hold its locks for ever.

use std::io;
use std::os::fd::AsFd;
use std::time::Duration;

use alluvium_base::connection::TcpSettings;
use socket2::{SockRef, TcpKeepalive};

use crate::system;

/// The options in force on one socket.
#[derive(Default)]
pub struct Keepalive {
    applied: Option<TcpSettings>,
    /// The operating system's defaults, read before the first change.
    defaults: Option<TcpKeepalive>,
}

impl Keepalive {
    /// Brings the socket in line with the settings. Makes no system call if they have not changed.
    pub fn apply(&mut self, socket: &impl AsFd, wanted: TcpSettings) -> io::Result<()> {
        if self.applied.replace(wanted) == Some(wanted) {
            return Ok(());
        }
        let socket = SockRef::from(socket);
        let mut probes = match &self.defaults {
            Some(defaults) => defaults.clone(),
            None => TcpKeepalive::new()
                .with_time(socket.tcp_keepalive_time()?)
                .with_interval(socket.tcp_keepalive_interval()?)
                .with_retries(socket.tcp_keepalive_retries()?),
        };
        self.defaults = Some(probes.clone());
        if wanted.keepalive_idle_s > 0 {
            probes = probes.with_time(Duration::from_secs(wanted.keepalive_idle_s));
        }
        if wanted.keepalive_interval_s > 0 {
            probes = probes.with_interval(Duration::from_secs(wanted.keepalive_interval_s));
        }
        if wanted.keepalive_count > 0 {
            probes = probes.with_retries(wanted.keepalive_count);
        }
        system::set_user_timeout(&socket, Duration::from_millis(wanted.user_timeout_ms))?;
        socket.set_tcp_keepalive(&probes)
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn options_reach_the_socket_and_zero_restores_the_defaults() {
        let socket = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None).unwrap();
        let read = || TcpSettings {
            keepalive_idle_s: socket.tcp_keepalive_time().unwrap().as_secs(),
            keepalive_interval_s: socket.tcp_keepalive_interval().unwrap().as_secs(),
            keepalive_count: socket.tcp_keepalive_retries().unwrap(),
            user_timeout_ms: socket.tcp_user_timeout().unwrap().map_or(0, |time| time.as_millis() as u64),
        };
        let defaults = read();
        let mut keepalive = Keepalive::default();
        let wanted = TcpSettings {
            keepalive_idle_s: 11,
            keepalive_interval_s: 12,
            keepalive_count: 13,
            user_timeout_ms: 14_000,
        };
        keepalive.apply(&socket, wanted).unwrap();
        assert_eq!(read(), wanted);
        keepalive.apply(&socket, TcpSettings::default()).unwrap();
        assert_eq!((read(), socket.keepalive().unwrap()), (defaults, true));
    }
}
