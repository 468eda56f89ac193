//! The output of a running process, for which a test can wait.
use std::io::{BufRead, BufReader, Read};
use std::sync::{Arc, Condvar, Mutex};

use super::TIMEOUT;

/// Captures the stdout or stderr of a process on a background thread.
#[derive(Clone)]
pub struct OutputCapture {
    heard: Arc<(Mutex<CapturedText>, Condvar)>,
}

#[derive(Default)]
struct CapturedText {
    text: String,
    ended: bool,
}

impl OutputCapture {
    pub fn to(stream: impl Read + Send + 'static) -> OutputCapture {
        let listened = OutputCapture { heard: Arc::default() };
        let heard = listened.heard.clone();
        std::thread::spawn(move || {
            let mut lines = BufReader::new(stream);
            loop {
                let mut line = Vec::new();
                let read = lines.read_until(b'\n', &mut line);
                let mut state = heard.0.lock().unwrap();
                state.text.push_str(&String::from_utf8_lossy(&line));
                state.ended = !matches!(read, Ok(1..));
                heard.1.notify_all();
                if state.ended {
                    return;
                }
            }
        });
        listened
    }

    /// The text is empty if the test has redirected or taken the stream.
    pub fn if_piped(stream: Option<impl Read + Send + 'static>) -> OutputCapture {
        stream.map_or_else(|| Self::to(std::io::empty()), Self::to)
    }

    pub fn text_so_far(&self) -> String {
        self.heard.0.lock().unwrap().text.clone()
    }

    /// Reads the stream up to the text `what`, and not a byte further, and then closes it.
    pub fn to_line(mut stream: impl Read, what: &str) -> String {
        let mut text = Vec::new();
        let mut byte = [0];
        while !String::from_utf8_lossy(&text).lines().any(|line| line.contains(what)) || !text.ends_with(b"\n") {
            assert_eq!(stream.read(&mut byte).unwrap(), 1, "no {what:?} in:\n{}", String::from_utf8_lossy(&text));
            text.push(byte[0]);
        }
        String::from_utf8(text).unwrap()
    }

    /// The whole text, once the stream has ended.
    pub fn text(&self) -> String {
        let (heard, told) = &*self.heard;
        let heard = heard.lock().unwrap();
        told.wait_timeout_while(heard, TIMEOUT, |heard| !heard.ended).unwrap().0.text.clone()
    }

    /// Waits until the output contains `what`, and returns the output so far.
    #[track_caller]
    pub fn wait_for(&self, what: &str) -> String {
        let (heard, told) = &*self.heard;
        let heard = heard.lock().unwrap();
        let waits = |heard: &mut CapturedText| !heard.ended && !heard.text.contains(what);
        let text = told.wait_timeout_while(heard, TIMEOUT, waits).unwrap().0.text.clone();
        assert!(text.contains(what), "no {what:?} in:\n{text}");
        text
    }
}
