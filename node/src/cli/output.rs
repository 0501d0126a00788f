//! Writes to standard output and standard error. No failed write panics or ends the process.
//!
//! A reader such as `head` may close its pipe at any time. A change must still run to its end, and a server must keep
//! running, so output for a reader that has gone is dropped. SIGPIPE stays ignored, as Rust sets it, for the same
//! reason. Any other failure, such as a full disk, is reported at once and fails the command when it has finished.
//!
//! The macros here replace those of `std`, which panic, and which clippy denies in the whole command line.

use super::escape;
use std::{
    fmt,
    io::{self, ErrorKind, Write},
    sync::atomic::{AtomicBool, Ordering},
};

/// Like `std::println!`, but escapes control characters in its arguments, line breaks included. Use `print_text` for
/// several lines.
macro_rules! println {
    () => {
        $crate::cli::output::print_line("", format_args!(""))
    };
    ($format:literal $($arguments:tt)*) => {
        $crate::cli::output::print_line($format, format_args!($format $($arguments)*))
    };
}

/// Like `std::eprintln!`, but escapes control characters. Line breaks stay: errors can have several lines.
macro_rules! eprintln {
    () => {
        eprint!("\n")
    };
    ($($text:tt)*) => {
        eprint!("{}\n", $crate::cli::escape::lines(&format!($($text)*)))
    };
}

/// Like `std::eprint!`, for prompts and progress lines. It does not escape.
macro_rules! eprint {
    ($($text:tt)*) => {
        $crate::cli::output::print_to_stderr(&format!($($text)*))
    };
}

/// Set when standard output has failed although it has a reader.
static IS_LOST: AtomicBool = AtomicBool::new(false);

/// The reader of standard output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reader {
    There,
    Gone,
}

/// For a command that only reads, and that ends when its reader has gone. Prints with one write, so that the screen
/// does not flicker.
pub(super) fn say(text: &[u8]) -> io::Result<Reader> {
    let mut out = io::stdout().lock();
    match out.write_all(text).and_then(|()| out.flush()) {
        Ok(()) => Ok(Reader::There),
        // Under a service manager, standard output is a socket.
        Err(error) if [ErrorKind::BrokenPipe, ErrorKind::ConnectionReset].contains(&error.kind()) => {
            Ok(Reader::Gone)
        }
        Err(error) => Err(error),
    }
}

/// Whether output was lost, which must fail the command.
pub(super) fn is_lost() -> bool {
    IS_LOST.load(Ordering::Relaxed)
}

/// Prints nothing after a failure, so that the output has no gap in its middle.
pub(super) fn print_bytes(bytes: &[u8]) {
    if !is_lost()
        && let Err(error) = say(bytes)
    {
        IS_LOST.store(true, Ordering::Relaxed);
        eprintln!("ashlar: cannot write to standard output: {error}");
    }
}

/// Prints a document or a table. It always succeeds, and returns a result so that it can end a command, as `print_json`
/// does.
pub(super) fn print_text(text: &str) -> anyhow::Result<()> {
    print_bytes(escape::lines(text).as_bytes());
    Ok(())
}

pub(super) fn print_json<T: serde::Serialize>(value: &T) -> anyhow::Result<()> {
    print_bytes((escape::json(&serde_json::to_string_pretty(value)?) + "\n").as_bytes());
    Ok(())
}

pub(super) fn print_line(format: &str, line: fmt::Arguments<'_>) {
    print_bytes((escape::formatted(format, &line.to_string()) + "\n").as_bytes());
}

pub(super) fn print_to_stderr(text: &str) {
    // A failure to write to standard error cannot be reported.
    let _ = io::stderr().write_all(text.as_bytes());
}
