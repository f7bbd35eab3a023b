//! Fields that the frames in a file of notes are made of.

pub(super) fn put_numbers<const N: usize>(out: &mut Vec<u8>, numbers: [u64; N]) {
    out.extend_from_slice(numbers.map(u64::to_le_bytes).as_flattened());
}

pub(super) fn put_text(out: &mut Vec<u8>, text: &str) {
    out.extend_from_slice(&u16::try_from(text.len()).expect("texts are bounded").to_le_bytes());
    out.extend_from_slice(text.as_bytes());
}

/// Ends the frame that begins at `start` with its checksum.
pub(super) fn seal(out: &mut Vec<u8>, start: usize) {
    let checksum = crc32fast::hash(&out[start..]);
    out.extend_from_slice(&checksum.to_le_bytes());
}

pub(super) fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    let (first, rest) = bytes.split_first_chunk()?;
    *bytes = rest;
    Some(*first)
}

pub(super) fn numbers<const N: usize>(bytes: &mut &[u8]) -> Option<[u64; N]> {
    let mut numbers = [0; N];
    for number in &mut numbers {
        *number = u64::from_le_bytes(take(bytes)?);
    }
    Some(numbers)
}

pub(super) fn text(bytes: &mut &[u8], bytes_max: usize) -> Option<String> {
    let length = usize::from(u16::from_le_bytes(take(bytes)?));
    let (text, rest) = bytes.split_at_checked(length).filter(|_| length <= bytes_max)?;
    *bytes = rest;
    std::str::from_utf8(text).ok().map(str::to_owned)
}

/// Returns the bytes after a frame, if `rest` begins with the checksum of the frame's bytes before it.
pub(super) fn after_checksum<'a>(frame: &'a [u8], mut rest: &'a [u8]) -> Option<&'a [u8]> {
    let checksum = crc32fast::hash(&frame[..frame.len() - rest.len()]);
    (u32::from_le_bytes(take(&mut rest)?) == checksum).then_some(rest)
}
