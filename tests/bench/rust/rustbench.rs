// SPDX-License-Identifier: Apache-2.0
//! rustbench DIRECTORY [KEYS [ROUNDS]] -- the crate against the same loops in C.
//!
//! Both sides use one copy of the library, and each has a database with the same contents. They
//! take turns in short slices, so that both meet the same machine. Times are the thread's CPU time.

use kiln::{Collection, Database, Durability, Options, Result};
use std::os::raw::{c_char, c_int};
use std::{env, ffi::CString, fs};

type Key = [u8; 16];

const COMMIT_PUTS: usize = 1000;
const SLICE_KEYS: usize = 10_000;
const RANGE_KEYS: usize = 100;

extern "C" {
    fn c_open(path: *const c_char);
    fn c_close();
    fn c_puts(keys: *const Key, count: usize) -> u64;
    fn c_gets(keys: *const Key, count: usize) -> u64;
    fn c_writer_gets(keys: *const Key, count: usize) -> u64;
    fn c_lone_gets(keys: *const Key, count: usize) -> u64;
    fn c_scan() -> u64;
    fn c_scan_back() -> u64;
    fn c_ranges(keys: *const Key, count: usize, length: usize) -> u64;
    fn clock_gettime(clock: c_int, time_out: *mut [i64; 2]) -> c_int;
}

fn cpu_seconds() -> f64 {
    const CLOCK_THREAD_CPUTIME_ID: c_int = 3;
    let mut time = [0; 2];
    assert_eq!(
        unsafe { clock_gettime(CLOCK_THREAD_CPUTIME_ID, &mut time) },
        0
    );
    time[0] as f64 + time[1] as f64 / 1e9
}

fn weight(bytes: &[u8]) -> u64 {
    bytes.len() as u64 + u64::from(bytes[0])
}

struct Store {
    db: Database,
    items: Collection,
}

impl Store {
    fn open(path: &str) -> Result<Self> {
        let db = Options::new()
            .create(true)
            .durability(Durability::Lazy)
            .open(path)?;
        let mut txn = db.begin_write()?;
        let items = txn.create_collection("items")?;
        txn.commit()?;
        Ok(Store { db, items })
    }

    #[inline(never)]
    fn puts(&self, keys: &[Key]) -> Result<u64> {
        let mut value = [0; 100];
        value[0] = 1;
        for keys in keys.chunks(COMMIT_PUTS) {
            let mut txn = self.db.begin_write()?;
            for key in keys {
                txn.put(self.items, key, &value[..])?;
            }
            txn.commit()?;
        }
        Ok(keys.len() as u64)
    }

    #[inline(never)]
    fn gets(&self, keys: &[Key]) -> Result<u64> {
        self.gets_sum(keys)
    }

    #[inline(always)]
    fn gets_sum(&self, keys: &[Key]) -> Result<u64> {
        let (txn, mut sum) = (self.db.begin_read()?, 0);
        for key in keys {
            sum += weight(&txn.get(self.items, key)?.unwrap());
        }
        Ok(sum)
    }

    #[inline(never)]
    fn writer_gets(&self, keys: &[Key]) -> Result<u64> {
        let (txn, mut sum) = (self.db.begin_write()?, 0);
        for key in keys {
            sum += weight(&txn.get(self.items, key)?.unwrap());
        }
        Ok(sum)
    }

    #[inline(never)]
    fn lone_gets(&self, keys: &[Key]) -> Result<u64> {
        keys.chunks(1).map(|key| self.gets_sum(key)).sum()
    }

    #[inline(never)]
    fn scan(&self) -> Result<u64> {
        let (txn, mut sum) = (self.db.begin_read()?, 0);
        for entry in txn.iter(self.items)? {
            let (key, value) = entry?;
            sum += weight(&key) + weight(&value);
        }
        Ok(sum)
    }

    #[inline(never)]
    fn scan_back(&self) -> Result<u64> {
        let (txn, mut sum) = (self.db.begin_read()?, 0);
        for entry in txn.iter(self.items)?.rev() {
            let (key, value) = entry?;
            sum += weight(&key) + weight(&value);
        }
        Ok(sum)
    }

    #[inline(never)]
    fn ranges(&self, keys: &[Key]) -> Result<u64> {
        let (txn, mut sum) = (self.db.begin_read()?, 0);
        for key in keys {
            for entry in txn.range(self.items, key..)?.take(RANGE_KEYS) {
                let (key, value) = entry?;
                sum += weight(&key) + weight(&value);
            }
        }
        Ok(sum)
    }
}

/// Runs both sides on each slice, and prints their rates and the quartiles of the slices' ratios.
fn compare<'k>(
    name: &str,
    slices: impl Iterator<Item = &'k [Key]>,
    c: impl Fn(&[Key]) -> u64,
    rust: impl Fn(&[Key]) -> Result<u64>,
) {
    let (mut totals, mut count, mut ratios) = ([0.0; 2], 0.0, Vec::new());
    for (turn, keys) in slices.enumerate() {
        let (mut seconds, mut sums) = ([0.0; 2], [0; 2]);
        for side in [turn % 2, 1 - turn % 2] {
            let start = cpu_seconds();
            sums[side] = if side == 0 {
                c(keys)
            } else {
                rust(keys).unwrap()
            };
            seconds[side] = cpu_seconds() - start;
            totals[side] += seconds[side];
        }
        assert_eq!(sums[0], sums[1]);
        count += keys.len() as f64;
        ratios.push(seconds[0] / seconds[1]);
    }
    ratios.sort_by(f64::total_cmp);
    let [low, median, high] = [1, 2, 3].map(|quarter| ratios[ratios.len() * quarter / 4]);
    let [c, rust] = totals.map(|seconds| count / seconds / 1e6);
    println!(
        "{name:32} {c:8.3} {rust:8.3} {:7.3}   {low:.3} {median:.3} {high:.3}",
        rust / c
    );
}

/// Distinct keys in a random order.
fn key_of(number: u64) -> Key {
    let mixed = (number ^ number >> 7).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (u128::from(mixed) << 64 | u128::from(number)).to_be_bytes()
}

fn main() -> Result<()> {
    let argument = |place, default| {
        env::args()
            .nth(place)
            .map_or(default, |n| n.parse().unwrap())
    };
    let folder = env::args()
        .nth(1)
        .expect("usage: rustbench DIRECTORY [KEYS [ROUNDS]]");
    let (count, rounds): (usize, usize) = (argument(2, 1_000_000), argument(3, 3));
    let mut keys: Vec<Key> = (0..count as u64).map(key_of).collect();
    fs::create_dir(&folder)?;
    let store = Store::open(&format!("{folder}/rust"))?;
    let path = CString::new(format!("{folder}/c")).unwrap();
    unsafe { c_open(path.as_ptr()) };

    println!(
        "{:32} {:>8} {:>8} {:>7}   quartiles",
        "millions in a CPU second", "C", "Rust", "ratio"
    );
    compare(
        "random puts",
        keys.chunks(SLICE_KEYS),
        |keys| unsafe { c_puts(keys.as_ptr(), keys.len()) },
        |keys| store.puts(keys),
    );
    keys.sort_by_key(|key| key_of(u128::from_be_bytes(*key) as u64 + count as u64));
    let slices = |size| {
        (0..rounds)
            .flat_map(|_| keys.chunks(SLICE_KEYS))
            .map(move |keys| &keys[..keys.len().min(size)])
    };
    compare(
        "gets in a reader",
        slices(SLICE_KEYS),
        |keys| unsafe { c_gets(keys.as_ptr(), keys.len()) },
        |keys| store.gets(keys),
    );
    compare(
        "gets, each in a new reader",
        slices(SLICE_KEYS),
        |keys| unsafe { c_lone_gets(keys.as_ptr(), keys.len()) },
        |keys| store.lone_gets(keys),
    );
    compare(
        "gets in a writer",
        slices(SLICE_KEYS),
        |keys| unsafe { c_writer_gets(keys.as_ptr(), keys.len()) },
        |keys| store.writer_gets(keys),
    );
    let scans = || (0..10 * rounds).map(|_| &keys[..]);
    compare(
        "keys of a scan",
        scans(),
        |_| unsafe { c_scan() },
        |_| store.scan(),
    );
    compare(
        "keys of a reverse scan",
        scans(),
        |_| unsafe { c_scan_back() },
        |_| store.scan_back(),
    );
    compare(
        "ranges of 100 keys",
        slices(SLICE_KEYS / 10),
        |keys| unsafe { c_ranges(keys.as_ptr(), keys.len(), RANGE_KEYS) },
        |keys| store.ranges(keys),
    );
    unsafe { c_close() };
    store.db.close()?;
    Ok(fs::remove_dir_all(folder)?)
}
