//! Test helpers that run the same check with the real `Env` and with simulated ones, and a small TCP server.
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use env::sim::{Host, Settings, simulate};
use env::{Connection, Env, ListenOptions};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

pub const SEEDS: u64 = 30;

pub fn on_both<F>(check: impl Fn(Env) -> F)
where
    F: Future<Output = ()> + Send + 'static,
{
    let runtime = env::real::Runtime::new(2).unwrap();
    runtime.block_on(check(runtime.env()));
    for seed in 0..SEEDS {
        simulate(Settings::seed(seed), |world| check(world.env()));
    }
}

const PORT: u16 = 9092;

pub fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

pub fn address(host: &Host) -> SocketAddr {
    SocketAddr::new(host.ip(), PORT)
}

/// Starts a server that responds to each byte with that byte plus one. Returns the bytes that it receives.
pub fn serve(env: Env) -> Arc<Mutex<Vec<u8>>> {
    let heard = Arc::<Mutex<Vec<u8>>>::default();
    let ours = heard.clone();
    let any = SocketAddr::new("0.0.0.0".parse().unwrap(), PORT);
    let mut listener = env.net.listen(any, ListenOptions::with_backlog(16)).unwrap();
    let spawn = env.spawn.clone();
    env.spawn.task(
        "server",
        Box::pin(async move {
            loop {
                let (mut connection, heard) = (listener.accept().await.unwrap(), ours.clone());
                spawn.task(
                    "connection",
                    Box::pin(async move {
                        while let Ok(byte) = connection.receiver.read_u8().await {
                            heard.lock().unwrap().push(byte);
                            if connection.sender.write_all(&[byte.wrapping_add(1)]).await.is_err() {
                                break;
                            }
                        }
                    }),
                );
            }
        }),
    );
    heard
}

pub async fn round_trip(connection: &mut Connection, byte: u8) -> std::io::Result<u8> {
    connection.sender.write_all(&[byte]).await?;
    connection.receiver.read_u8().await
}
