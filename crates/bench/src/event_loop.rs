//! An event loop that drives many connections on one thread, so that the load generator itself uses little CPU. With a
//! thread per connection, the broker would pay for waking them.
use std::collections::VecDeque;
use std::io::{ErrorKind, IoSlice, Read, Write};
use std::net::{SocketAddr, TcpStream};

use bytes::{Buf, Bytes};
use rustix::event::epoll::{self, EventData, EventFlags};
use rustix::fd::OwnedFd;

use crate::connection::{Error, TIMEOUT, dial};

/// The client's side of one connection. It ends when nothing is in flight and there is no further request.
pub trait Exchange {
    /// Returns the next request frame with its length prefix, or `None` if a response must come first or the load has
    /// ended.
    fn next_request(&mut self) -> Result<Option<Bytes>, Error>;

    /// Handles the response to the oldest request in flight. `frame` lacks the length prefix.
    fn on_response(&mut self, frame: &[u8]) -> Result<(), Error>;
}

/// Drives all connections until their exchanges have ended.
pub fn run<C: Exchange>(address: SocketAddr, conversations: &mut [C]) -> Result<(), Error> {
    let waiting = epoll::create(epoll::CreateFlags::CLOEXEC)?;
    let mut lines = Vec::with_capacity(conversations.len());
    for (number, conversation) in conversations.iter_mut().enumerate() {
        let stream = dial(address)?;
        stream.set_nonblocking(true)?;
        epoll::add(&waiting, &stream, EventData::new_u64(number as u64), EventFlags::IN)?;
        lines.push(Socket { stream, conversation, unsent: VecDeque::new(), inbox: Inbox::new(), in_flight: 0 });
    }
    let mut open = 0;
    for (number, line) in lines.iter_mut().enumerate() {
        open += usize::from(line.speak(&waiting, number)?);
    }
    let mut events = Vec::with_capacity(lines.len());
    let timeout = TIMEOUT.try_into()?;
    while open > 0 {
        events.clear();
        epoll::wait(&waiting, rustix::buffer::spare_capacity(&mut events), Some(&timeout))?;
        if events.is_empty() {
            return Err(format!("no response in {TIMEOUT:?}").into());
        }
        for event in &events {
            let (number, flags) = (event.data.u64() as usize, event.flags);
            let line = &mut lines[number];
            if flags.intersects(EventFlags::IN | EventFlags::HUP | EventFlags::ERR) {
                line.listen()?;
            }
            if !line.speak(&waiting, number)? {
                epoll::delete(&waiting, &line.stream)?;
                open -= 1;
            }
        }
    }
    Ok(())
}

struct Socket<'c, C> {
    stream: TcpStream,
    conversation: &'c mut C,
    unsent: VecDeque<Bytes>,
    inbox: Inbox,
    in_flight: usize,
}

impl<C: Exchange> Socket<'_, C> {
    /// Sends as many requests as the socket accepts now. Returns false once the exchange has ended.
    fn speak(&mut self, waiting: &OwnedFd, number: usize) -> Result<bool, Error> {
        let was_stuck = !self.unsent.is_empty();
        while let Some(frame) = self.conversation.next_request()? {
            self.in_flight += 1;
            self.unsent.push_back(frame);
        }
        while !self.unsent.is_empty() {
            let slices: Vec<_> = self.unsent.iter().map(|frame| IoSlice::new(frame)).collect();
            match self.stream.write_vectored(&slices) {
                Ok(sent) => self.sent(sent),
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) => return Err(error.into()),
            }
        }
        let is_stuck = !self.unsent.is_empty();
        if is_stuck != was_stuck {
            let wanted = if is_stuck { EventFlags::IN | EventFlags::OUT } else { EventFlags::IN };
            epoll::modify(waiting, &self.stream, EventData::new_u64(number as u64), wanted)?;
        }
        Ok(self.in_flight > 0)
    }

    fn sent(&mut self, mut bytes: usize) {
        while let Some(frame) = self.unsent.front_mut() {
            let taken = bytes.min(frame.len());
            frame.advance(taken);
            bytes -= taken;
            if !frame.is_empty() {
                break;
            }
            self.unsent.pop_front();
        }
    }

    fn listen(&mut self) -> Result<(), Error> {
        match self.stream.read(self.inbox.spare_capacity()) {
            Ok(0) => return Err("the broker has closed the connection".into()),
            Ok(size) => self.inbox.filled += size,
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
            Err(error) => return Err(error.into()),
        }
        let mut at = 0;
        while let Some(frame) = self.inbox.frame(at) {
            self.in_flight -= 1;
            self.conversation.on_response(frame)?;
            at += LENGTH_BYTES + frame.len();
        }
        self.inbox.forget(at);
        Ok(())
    }
}

/// Received bytes that do not make a whole frame yet.
struct Inbox {
    bytes: Vec<u8>,
    filled: usize,
}

const LENGTH_BYTES: usize = 4;
const INBOX_BYTES: usize = 64 << 10;

impl Inbox {
    fn new() -> Self {
        Self { bytes: vec![0; INBOX_BYTES], filled: 0 }
    }

    fn spare_capacity(&mut self) -> &mut [u8] {
        if self.filled == self.bytes.len() {
            self.bytes.resize(2 * self.filled, 0);
        }
        &mut self.bytes[self.filled..]
    }

    /// Returns the frame whose length prefix is at `at`, if all of it has arrived.
    fn frame(&self, at: usize) -> Option<&[u8]> {
        let (length, rest) = self.bytes[at..self.filled].split_first_chunk()?;
        rest.get(..u32::from_be_bytes(*length) as usize)
    }

    fn forget(&mut self, bytes: usize) {
        self.bytes.copy_within(bytes..self.filled, 0);
        self.filled -= bytes;
    }
}
