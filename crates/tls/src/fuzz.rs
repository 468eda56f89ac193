//! Fuzzes the code of this crate that reads a peer's bytes: the record layer, the handshake and certificate chains.
#[path = "../../../fuzz/mutate.rs"]
mod mutate;

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use aws_lc_rs::aead::{AES_256_GCM, Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use env::tls::ClientAuth;
use env::{Connection, File};
use rustls::pki_types::CertificateDer;
use rustls::{ConnectionTrafficSecrets, ExtractedSecrets, ProtocolVersion};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};

use crate::certificate::Certificate;
use crate::certificate_verifiers::TrustStore;
use crate::connection::{self, KeySchedule};
use crate::{der, distinguished_name, hostname_verification, pem, support};

const IV: [u8; 12] = *b"twelve bytes";

/// One half of a fake socket. It delivers `bytes` in reads of at most `read_bytes`, and discards what is written.
struct FakeSocket {
    bytes: io::Cursor<Vec<u8>>,
    read_bytes: u64,
}

impl AsyncRead for FakeSocket {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Self { bytes, read_bytes } = &mut *self;
        Pin::new(&mut bytes.take(*read_bytes)).poll_read(context, into)
    }
}

impl AsyncWrite for FakeSocket {
    fn poll_write(self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

impl env::net::Send for FakeSocket {
    fn poll_send_file(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        _: &dyn File,
        _: u64,
        _: usize,
    ) -> Poll<io::Result<usize>> {
        unreachable!("TLS never passes a file to the socket")
    }
}

fn socket(bytes: Vec<u8>, read_bytes: u64) -> Connection {
    let half = |bytes| Box::new(FakeSocket { bytes: io::Cursor::new(bytes), read_bytes });
    let address = ([127, 0, 0, 1], 1).into();
    Connection { receiver: half(bytes), sender: half(Vec::new()), peer: address, local: address, renew_at: None }
}

/// A peer that has the traffic keys. It encrypts records independently of `record`, so it can also write invalid ones.
#[derive(Clone)]
struct Peer {
    is_tls13: bool,
    is_aes: bool,
    key: u8,
    sequence: u64,
}

impl Peer {
    fn secrets(&self) -> ConnectionTrafficSecrets {
        let (key, iv) = ([self.key; 32].into(), IV.into());
        match self.is_aes {
            true => ConnectionTrafficSecrets::Aes256Gcm { key, iv },
            false => ConnectionTrafficSecrets::Chacha20Poly1305 { key, iv },
        }
    }

    fn record(&mut self, content_type: u8, plaintext: &[u8], padding: u8) -> Vec<u8> {
        let (sequence, mut nonce, mut body) = (self.sequence.to_be_bytes(), IV, plaintext.to_vec());
        nonce[4..].iter_mut().zip(sequence).for_each(|(byte, sequence)| *byte ^= sequence);
        self.sequence += 1;
        let header = |content_type, len: usize| [content_type, 3, 3, (len >> 8) as u8, len as u8];
        let (outer_type, aad) = match self.is_tls13 {
            true => {
                body.push(content_type);
                body.resize(body.len() + usize::from(padding), 0);
                (23, header(23, body.len() + 16).to_vec())
            }
            false => (content_type, [&sequence[..], &header(content_type, body.len())].concat()),
        };
        let algorithm = if self.is_aes { &AES_256_GCM } else { &CHACHA20_POLY1305 };
        let key = LessSafeKey::new(UnboundKey::new(algorithm, &[self.key; 32]).unwrap());
        key.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(aad), &mut body).unwrap();
        let explicit_nonce = if self.is_aes && !self.is_tls13 { &nonce[4..] } else { &[] };
        [&header(outer_type, explicit_nonce.len() + body.len())[..], explicit_nonce, &body].concat()
    }
}

impl KeySchedule for Peer {
    fn sending(&mut self) -> Result<ConnectionTrafficSecrets, rustls::Error> {
        Ok(self.secrets())
    }

    fn receiving(&mut self) -> Result<ConnectionTrafficSecrets, rustls::Error> {
        self.key += 1;
        Ok(self.secrets())
    }
}

/// Runs the input as a script. Two bytes choose the protocol version, the cipher and the read sizes. Each further four
/// bytes make the peer send a record, or tamper with the records sent so far.
#[test]
fn the_record_layer_returns_only_plaintext_that_was_sent() {
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    mutate::run("tls-records", no_repair, |input| {
        let [mode, size, script @ ..] = input else { return };
        let first = Peer { is_tls13: mode & 1 == 1, is_aes: mode & 2 == 2, key: 0, sequence: 0 };
        let (mut peer, mut records, mut sent, mut is_valid) = (first.clone(), Vec::<Vec<u8>>::new(), Vec::new(), true);
        for &[action, a, b, c] in script.as_chunks().0.iter().take(40) {
            let (action, at) = (action % 16, usize::from(a) % records.len().max(1));
            let len = usize::from(u16::from_be_bytes([a, b]));
            is_valid &= action < 6;
            match action {
                0..=3 => {
                    let len = [usize::from(a), usize::from(a), len % 16_384, 16_384][usize::from(action)];
                    let data: Vec<u8> = (sent.len()..sent.len() + len).map(|at| (at % 251) as u8).collect();
                    records.push(peer.record(23, &data, c));
                    sent.extend(data);
                }
                4 if peer.is_tls13 => {
                    records.push(peer.record(22, &[24, 0, 0, 1, a & 1], c));
                    (peer.key, peer.sequence) = (peer.key + 1, 0);
                }
                // This session ticket spans two records.
                4 | 5 => records.extend([peer.record(22, &[4, 0, 0, 2, a], c), peer.record(22, &[b], c)]),
                6 => records.push(peer.record(21, &[a, b, c][..usize::from(c % 4)], 0)),
                7 => records.push(peer.record(22, &[a % 32, 0, 0, b % 4, c, c][..usize::from(c % 7)], 0)),
                8 => records.push(peer.record(if a == 23 { 0 } else { a }, &[b, c].map(|byte| byte | 0x80), 0)),
                9 => records.push(peer.record(23, &vec![0xff; 16_385 + len % 4096], c)),
                10 => records.insert(at, vec![20 + a % 4, 3, 3, b % 2, c]),
                _ if records.is_empty() => {}
                11 => {
                    let record = &mut records[at];
                    let index = usize::from(b) % record.len();
                    record[index] ^= c;
                }
                12 => records.push(records[at].clone()),
                13 => records[at..].rotate_left(1),
                14 => records[at].truncate(1 + usize::from(b)),
                _ => drop(records.remove(at)),
            }
        }
        let mut wire = records.concat();
        let with_handshake = wire.drain(..wire.len().min(usize::from(mode / 4))).collect();
        let version = if first.is_tls13 { ProtocolVersion::TLSv1_3 } else { ProtocolVersion::TLSv1_2 };
        let secrets = ExtractedSecrets { tx: (0, first.secrets()), rx: (0, first.secrets()) };
        let raw = socket(wire, 1 + u64::from(size % 16).pow(4));
        let mut tls = connection::encrypted(raw, with_handshake, version, &secrets, Box::new(first)).unwrap();
        let (mut received, mut buffer) = (Vec::new(), vec![0; 1 + usize::from(size / 16).pow(4)]);
        let result = runtime.block_on(async {
            while let read @ 1.. = tls.receiver.read(&mut buffer).await? {
                received.extend_from_slice(&buffer[..read]);
            }
            tls.sender.write_all(b"response").await
        });
        assert!(sent.starts_with(&received), "the plaintext is not a prefix of what was sent");
        assert!(!is_valid || result.is_ok() && received == sent, "valid records were refused: {result:?}");
    });
}

#[test]
fn no_handshake_succeeds_on_recorded_bytes() {
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let server = support::provider().server(&support::with_client_auth(ClientAuth::Requested)).unwrap();
    let client = support::provider().client(&support::client(None)).unwrap();
    mutate::run("tls-handshake", no_repair, |input| {
        let socket = || socket(input.to_vec(), 1 + input.len() as u64 % 200);
        assert!(runtime.block_on(server.accept(socket())).is_err());
        assert!(runtime.block_on(client.connect(socket(), "localhost")).is_err());
    });
}

/// The input is a certificate chain in DER. The seeds have version 1 leaves, which `certificate_chain` verifies.
#[test]
fn no_altered_certificate_is_trusted() {
    let certificates = |files: [&str; 2]| -> Vec<CertificateDer<'static>> {
        let text = files.map(|file| std::fs::read_to_string(support::path(file)).unwrap()).concat();
        let blocks = pem::blocks(&text).unwrap().into_iter().filter(|block| block.label == "CERTIFICATE");
        blocks.map(|block| block.content.unwrap().into()).collect()
    };
    let roots = certificates(["old-authority.pem", "chain-root.pem"]);
    let genuine = [certificates(["version-1.pem", "version-1-below-intermediate.pem"]), roots.clone()].concat();
    let genuine: Vec<_> = genuine.iter().map(|bytes| Certificate::parse(bytes).unwrap().signed).collect();
    let (truststore, mut accepted) = (TrustStore::new(roots, "the test").unwrap(), 0);
    let provider = rustls::crypto::aws_lc_rs::default_provider();
    mutate::run("tls-certificates", no_repair, |input| {
        let mut reader = der::Reader::new(input);
        let chain: Vec<CertificateDer<'_>> = std::iter::from_fn(|| Some(reader.any().ok()?.whole.into())).collect();
        let leaf = Certificate::parse(input);
        if let Ok(leaf) = &leaf {
            drop((distinguished_name::format(leaf.subject), hostname_verification::all(leaf)));
        }
        if truststore.accepts(&chain, &provider).is_ok() {
            assert!(genuine.contains(&leaf.unwrap().signed), "an altered certificate is trusted");
            accepted += 1;
        }
    });
    assert!(accepted >= 2, "the unaltered seeds are no longer trusted");
}

fn no_repair(_: &mut [u8]) {}
