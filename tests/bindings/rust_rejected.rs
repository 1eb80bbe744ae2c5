// SPDX-License-Identifier: Apache-2.0
//! What the compiler must reject. This file compiles as it is. With `--cfg NAME`, the statement of
//! that name must cause the error in its comment, and no other.

#![allow(unused, unexpected_cfgs, unknown_lints)]

use kiln::{Collection, ConcurrentTransaction, Database, ReadTransaction, Result};
use kiln::{Transaction, WriteTransaction};
use std::{future::ready, mem, thread};

fn send(_: impl Send) {}

fn share(_: &impl Sync) {}

fn value_of_a_reader(mut txn: ReadTransaction, c: Collection) -> Result<()> {
    let value = txn.get(c, "a")?.unwrap();
    #[cfg(value_after_the_end)] // E0505
    drop(txn);
    #[cfg(value_after_renewal)] // E0502
    txn.renew()?;
    #[cfg(value_in_another_thread)] // E0277
    send(value);
    #[cfg(value_in_two_threads)] // E0277
    share(&value);
    Ok(()) // its destructor alone keeps the borrow
}

fn bytes_of_a_value(txn: ReadTransaction, c: Collection) -> Result<u8> {
    let value = txn.get(c, "a")?.unwrap();
    let bytes: &[u8] = &value;
    #[cfg(bytes_after_their_value)] // E0505
    drop(value);
    Ok(bytes[0])
}

fn item_of_a_writer(mut txn: WriteTransaction, c: Collection) -> Result<()> {
    let (key, _) = txn.first(c)?.unwrap();
    #[cfg(item_after_a_put)] // E0502
    txn.put(c, "a", "1")?;
    #[cfg(item_as_argument_of_a_delete)] // E0502
    txn.delete(c, &key)?;
    #[cfg(item_after_a_savepoint)] // E0502
    txn.savepoint(|_| Ok(()))?;
    #[cfg(item_after_the_commit)] // E0505
    txn.commit()?;
    Ok(())
}

fn range_of_a_writer(mut txn: ConcurrentTransaction, c: Collection) -> Result<()> {
    let range = txn.iter(c)?;
    #[cfg(range_after_a_clear)] // E0502
    txn.clear(c)?;
    #[cfg(range_dropped_while_another_thread_has_its_transaction)] // E0505
    send(txn);
    #[cfg(range_in_another_thread)] // E0277
    send(range);
    Ok(())
}

fn stream_of_a_writer(mut txn: WriteTransaction, c: Collection) -> Result<u64> {
    let stream = txn.value_reader(c, "a")?.unwrap();
    #[cfg(stream_as_source_of_its_transaction)] // E0502
    txn.put_from(c, "b", 1, txn.value_reader(c, "a")?.unwrap())?;
    #[cfg(stream_in_another_thread)] // E0277
    thread::scope(|scope| drop(scope.spawn(|| stream.size())));
    Ok(stream.size())
}

fn threads(db: Database, mut reader: ReadTransaction, mut writer: WriteTransaction) -> Result<()> {
    let concurrent = db.begin_concurrent()?;
    #[cfg(reader_in_two_threads)] // E0277
    share(&reader);
    #[cfg(concurrent_transaction_in_two_threads)] // E0277
    share(&concurrent);
    #[cfg(writer_in_another_thread)] // E0277
    send(&mut writer);
    #[cfg(writer_swapped_with_a_reader)] // E0596
    mem::swap::<Transaction>(&mut *reader, &mut *writer);
    share(&db);
    send((db, reader, concurrent, writer.commit_async()));
    Ok(())
}

fn ends(db: Database, txn: WriteTransaction, c: Collection) -> Result<()> {
    #[cfg(put_in_a_reader)] // E0599
    db.begin_read()?.put(c, "a", "1")?;
    txn.commit()?;
    #[cfg(get_after_the_commit)] // E0382
    txn.get(c, "a")?;
    db.close()?;
    #[cfg(begin_after_the_close)] // E0382
    db.begin_read()?;
    Ok(())
}

fn tasks(db: Database, c: Collection) {
    #[cfg(value_out_of_a_closure)] // E0277
    db.write_async(move |txn| txn.first(c));
    send(async move {
        let concurrent = db.begin_concurrent().unwrap();
        #[cfg(writer_across_an_await)] // future cannot be sent
        let writer = db.begin_write().unwrap();
        ready(()).await;
        concurrent.commit_async().await
    });
}
