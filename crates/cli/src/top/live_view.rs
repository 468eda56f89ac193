//! The live view: it draws on the terminal's alternate screen, follows keys and the terminal's size, and restores the
//! terminal however it ends.
use std::time::Duration;

use client::Session;
use env::{BoxFuture, Env};

use super::sample::Sample;
use super::screen::{self, Line, Style};
use super::{Top, View};
use crate::command_error::Failure;
use crate::standard_streams::Console;

/// Switches to the alternate screen, hides the cursor, and lets the terminal cut lines with wide characters.
const ENTER: &str = "\x1b[?1049h\x1b[?25l\x1b[?7l";
const LEAVE: &str = "\x1b[0m\x1b[?7h\x1b[?25h\x1b[?1049l";
const SIZE_CHECK_INTERVAL: Duration = Duration::from_millis(250);
const SIZE_DEFAULT: (usize, usize) = (80, 24);
const CTRL_C: u8 = 3;
const CTRL_D: u8 = 4;
const ESCAPE: u8 = 0x1b;

struct Terminal<'c> {
    console: &'c mut Console,
    /// It is `None` if stdin is no terminal. Then only a signal ends the view.
    keys: Option<env::process::HiddenInput>,
}

pub(super) async fn run(
    top: &Top,
    session: &Session,
    env: &Env,
    mut sample: Sample,
    console: &mut Console,
) -> Result<(), Failure> {
    let keys = console.input_is_terminal.then(env::process::read_single_keys).and_then(Result::ok);
    let terminal = Terminal { console, keys };
    terminal.console.write(ENTER.as_bytes())?;
    let mut input = terminal.keys.is_some().then(|| terminal.console.input(env));
    let next_sample = || -> BoxFuture<Sample> {
        let (interval, session, env) = (top.interval, session.clone(), env.clone());
        Box::pin(async move { Sample::take_after(interval, &session, &env).await })
    };
    let (mut view, mut next, mut drawn) = (top.view, next_sample(), None);
    loop {
        let size = env::process::terminal_size().unwrap_or(SIZE_DEFAULT);
        if drawn.replace((view, size)) != Some((view, size)) {
            terminal.console.write(frame(&screen::fitted(&sample, view, size), size.0).as_bytes())?;
            terminal.console.flush()?;
        }
        tokio::select! { biased;
            typed = async { input.as_mut()?.recv().await }, if input.is_some() => {
                // The input ends when the terminal is closed.
                let Some(Ok(typed)) = typed else { return Ok(()) };
                let Some(chosen) = after_keys(view, &typed) else { return Ok(()) };
                view = chosen;
            }
            taken = &mut next => (sample, next, drawn) = (taken, next_sample(), None),
            () = env.clock.sleep_until(env.clock.now() + SIZE_CHECK_INTERVAL) => {}
        }
    }
}

/// Returns the view that these keys choose, or `None` to quit.
fn after_keys(view: View, typed: &[u8]) -> Option<View> {
    // Keys such as the arrows send letters after an escape.
    typed.iter().take_while(|key| **key != ESCAPE).try_fold(view, |view, key| match (*key, view) {
        (b'q' | b'Q' | CTRL_C | CTRL_D, _) => None,
        (b'a', _) | (b'\t', View::Clients) => Some(View::All),
        (b'b', _) | (b'\t', View::All) => Some(View::Brokers),
        (b't', _) | (b'\t', View::Brokers) => Some(View::Topics),
        (b'g', _) | (b'\t', View::Topics) => Some(View::Groups),
        (b'c', _) | (b'\t', View::Groups) => Some(View::Clients),
        _ => Some(view),
    })
}

/// Overwrites the screen line by line, which does not flicker as clearing it would.
fn frame(lines: &[Line], columns: usize) -> String {
    let draw = |(row, Line { text, style }): (usize, &Line)| {
        let styled = match style {
            Style::Heading => format!("\x1b[7m{text:columns$}"),
            Style::Hint => format!("\x1b[2m{text}"),
            Style::Plain => text.clone(),
            Style::Strong => format!("\x1b[1m{text}"),
        };
        format!("\x1b[{row};1H\x1b[2K{styled}\x1b[0m")
    };
    (1..).zip(lines).map(draw).collect()
}

impl Drop for Terminal<'_> {
    fn drop(&mut self) {
        let _ = self.console.write(LEAVE.as_bytes());
        let _ = self.console.flush();
    }
}
