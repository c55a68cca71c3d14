//! The hash of the program, from which the nodes notice a deploy of a host that has no version.

use std::{
    env,
    fs::File,
    io::{self, Read, Seek, SeekFrom},
    sync::OnceLock,
};

use xxhash_rust::xxh3::xxh3_64;

/// Reading a whole executable would delay the start. The first sample has the linker's hash of the code, if there is one.
const SAMPLES: u64 = 64;
const SAMPLE_BYTES: u64 = 16 << 10;

/// Returns `None` if the executable cannot be read.
pub(crate) fn hash() -> Option<String> {
    static HASH: OnceLock<Option<String>> = OnceLock::new();
    HASH.get_or_init(|| Some(format!("{:016x}", xxh3_64(&samples().ok()?)))).clone()
}

fn samples() -> io::Result<Vec<u8>> {
    let mut file = File::open(env::current_exe()?)?;
    let size = file.metadata()?.len();
    let mut samples = size.to_le_bytes().to_vec();
    for sample in 0..SAMPLES {
        file.seek(SeekFrom::Start(size / SAMPLES * sample))?;
        (&file).take(SAMPLE_BYTES).read_to_end(&mut samples)?;
    }
    Ok(samples)
}
