//! The command of `alluvium run`. Its caller gets the same status, and can send the same signals, as without the wrapper.

use std::fs::File;
use std::io::ErrorKind;
use std::os::fd::AsRawFd;
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, ExitCode};

use tokio::signal::unix::{SignalKind, signal};

use super::owner::EndingSignals;
use crate::{CommandError, Context, command_error, server_log, system};

/// Runs a command to its end, and returns its status as a shell reports it. The call must be made on the main thread.
pub fn run_command(mut command: Command) -> Result<ExitCode, CommandError> {
    system::end_with_this_thread(&mut command);
    // `shell::run` would raise the limit of open files, which the command inherits.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build();
    runtime.context("cannot start the runtime")?.block_on(supervise(command))
}

async fn supervise(mut command: Command) -> Result<ExitCode, CommandError> {
    let mut signals = EndingSignals::listen()?;
    let mut children = signal(SignalKind::child()).context("cannot listen for signals")?;
    let mut child = match command.spawn() {
        Ok(child) => child,
        Err(error) => {
            server_log::fatal(&command_error!("cannot run {}: {error}", command.get_program().display()));
            return Ok(ExitCode::from(if error.kind() == ErrorKind::NotFound { 127 } else { 126 }));
        }
    };
    loop {
        if let Some(status) = child.try_wait().context("cannot wait for the command")? {
            let code = status.code().or(status.signal().map(|number| 128 + number));
            return Ok(code.and_then(|code| u8::try_from(code).ok()).map_or(ExitCode::FAILURE, ExitCode::from));
        }
        let number = tokio::select! {
            _ = children.recv() => continue,
            number = signals.next() => number,
        };
        // A terminal sends Ctrl-C to the command too. Test runners skip their clean-up when they get a second one.
        let is_from_terminal = matches!(number, libc::SIGINT | libc::SIGQUIT) && is_in_foreground();
        if !is_from_terminal {
            // SAFETY: the call takes no pointers. The child has not been reaped, so no other process has its ID.
            unsafe { libc::kill(child.id().cast_signed(), number) };
        }
    }
}

/// Whether this process gets the signals of a terminal's keys.
fn is_in_foreground() -> bool {
    // SAFETY: the descriptor is open, and the calls take no pointers.
    File::open("/dev/tty").is_ok_and(|terminal| unsafe { libc::tcgetpgrp(terminal.as_raw_fd()) == libc::getpgrp() })
}
