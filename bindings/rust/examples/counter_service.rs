// SPDX-License-Identifier: Apache-2.0
//! An asynchronous service of durable counters, on tokio.
//!
//! ```text
//! cargo run --example counter_service counters.db 127.0.0.1:7070
//! printf 'add visits 5\nget visits\n' | nc -N 127.0.0.1 7070
//! ```
//!
//! `add NAME AMOUNT` replies with the sum once that is on disk, and `get NAME` with the counter.
//! All clients share syncs, and no task blocks a thread of the runtime.

use kiln::{Collection, Database, Error, ErrorKind, Result, Transaction};
use std::{env, io};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

const REQUEST_BYTES_MAX: u64 = 2048;

#[derive(Clone)]
struct Counters {
    db: Database,
    collection: Collection,
}

fn read_counter(txn: &Transaction, collection: Collection, name: &str) -> Result<i64> {
    match txn.get(collection, name)? {
        Some(bytes) => Ok(i64::from_le_bytes(
            bytes[..].try_into().map_err(Error::canceled)?,
        )),
        None => Ok(0),
    }
}

impl Counters {
    fn open(path: &str) -> Result<Self> {
        let db = Database::create(path)?;
        let mut txn = db.begin_write()?;
        let collection = txn.create_collection("counters")?;
        txn.commit()?;
        Ok(Counters { db, collection })
    }

    async fn add(&self, name: String, amount: i64) -> Result<i64> {
        let collection = self.collection;
        let commit = self.db.write_async(move |txn| {
            let sum = read_counter(txn, collection, &name)?.checked_add(amount);
            let sum = sum.ok_or_else(|| Error::canceled("the counter would overflow"))?;
            txn.put(collection, &name, sum.to_le_bytes())?;
            Ok(sum)
        });
        commit.await
    }

    /// Reads from the cache on this thread, and from the disk on one that may block.
    async fn get(&self, name: String) -> Result<i64> {
        let Counters { db, collection } = self.clone();
        let cached = db
            .begin_read_nowait()
            .and_then(|txn| read_counter(&txn, collection, &name));
        match cached {
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                let read = move || read_counter(&*db.begin_read()?, collection, &name);
                tokio::task::spawn_blocking(read)
                    .await
                    .map_err(Error::canceled)?
            }
            result => result,
        }
    }

    async fn run(&self, request: &str) -> Result<i64> {
        match request.split_whitespace().collect::<Vec<_>>()[..] {
            ["add", name, amount] => {
                let amount = amount.parse().map_err(Error::canceled)?;
                self.add(name.into(), amount).await
            }
            ["get", name] => self.get(name.into()).await,
            _ => Err(Error::canceled("expected: add NAME AMOUNT, or get NAME")),
        }
    }

    async fn serve(self, client: TcpStream) -> io::Result<()> {
        let mut client = BufReader::new(client);
        loop {
            let mut request = String::new();
            (&mut client)
                .take(REQUEST_BYTES_MAX)
                .read_line(&mut request)
                .await?;
            if !request.ends_with('\n') {
                return Ok(());
            }
            let reply = match self.run(&request).await {
                Ok(counter) => format!("{counter}\n"),
                Err(error) => format!("error: {error}\n"),
            };
            client.write_all(reply.as_bytes()).await?;
        }
    }
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = env::args().collect();
    let (counters, address) = match &arguments[..] {
        [_, path, address] => (Counters::open(path)?, address),
        _ => return Err("usage: counter_service DIRECTORY ADDRESS:PORT".into()),
    };
    tokio::runtime::Runtime::new()?.block_on(async {
        let listener = TcpListener::bind(address).await?;
        println!("listening on {}", listener.local_addr()?);
        loop {
            let (client, _) = listener.accept().await?;
            tokio::spawn(counters.clone().serve(client));
        }
    })
}
