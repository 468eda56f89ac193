//! Starts the image by Testcontainers for Rust, prints its address, and stops it when stdin is closed.
use std::error::Error;
use std::{env, io};

use testcontainers_modules::kafka::apache;
use testcontainers_modules::testcontainers::ImageExt;
use testcontainers_modules::testcontainers::runners::SyncRunner;

fn main() -> Result<(), Box<dyn Error>> {
    let image = env::args().nth(1).unwrap_or_default();
    let (name, tag) = image.split_once(':').ok_or("the argument must be NAME:TAG")?;
    let container = apache::Kafka::default().with_name(name).with_tag(tag).start()?;
    println!("bootstrap.servers=127.0.0.1:{}", container.get_host_port_ipv4(apache::KAFKA_PORT)?);
    io::copy(&mut io::stdin(), &mut io::sink())?;
    Ok(container.rm()?)
}
