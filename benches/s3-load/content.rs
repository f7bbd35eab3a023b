//! Content of the objects, which is written and compared in pieces.
//!
//! Stores keep equal objects or blocks only once, so no piece repeats. Each piece is the same noise, combined by XOR
//! with a mask of its own. That costs about as much as a copy.

pub const WORD_BYTES: usize = 8;
pub const PIECE_BYTES: usize = 256 << 10;

/// Content of the objects with one prefix.
pub struct Content {
    seed: u64,
    noise: Vec<u64>,
}

impl Content {
    pub fn new(prefix: &str) -> Self {
        let seed = prefix.bytes().fold(0, |seed, byte| mix(seed ^ u64::from(byte)));
        Self { seed, noise: (0..(PIECE_BYTES / WORD_BYTES) as u64).map(mix).collect() }
    }

    /// Writes the piece of an object that begins at `offset`.
    pub fn fill(&self, object: u64, offset: usize, piece: &mut [u8]) {
        let mask = self.mask(object, offset);
        for (word, noise) in piece.as_chunks_mut::<WORD_BYTES>().0.iter_mut().zip(&self.noise) {
            *word = (noise ^ mask).to_le_bytes();
        }
    }

    /// Returns whether an object has these bytes at `offset`. They are whole words of one piece.
    pub fn matches(&self, object: u64, offset: usize, piece: &[u8]) -> bool {
        let within = offset % PIECE_BYTES;
        let mask = self.mask(object, offset - within);
        let words = piece.as_chunks::<WORD_BYTES>().0.iter().zip(&self.noise[within / WORD_BYTES..]);
        // A loop without an early exit becomes vector instructions.
        words.fold(0, |wrong, (word, noise)| wrong | (u64::from_le_bytes(*word) ^ noise ^ mask)) == 0
    }

    fn mask(&self, object: u64, offset: usize) -> u64 {
        mix(mix(self.seed ^ object) ^ offset as u64)
    }
}

/// Returns the output of SplitMix64 for a state. Different states give different outputs.
pub fn mix(state: u64) -> u64 {
    let word = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    word ^ (word >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_piece_matches_only_its_own_place_and_only_unchanged() {
        let (content, mut piece) = (Content::new("a"), vec![0; PIECE_BYTES]);
        content.fill(1, 0, &mut piece);
        assert!(content.matches(1, 0, &piece));
        assert!(!content.matches(2, 0, &piece) && !content.matches(1, PIECE_BYTES, &piece));
        assert!(!Content::new("b").matches(1, 0, &piece));
        piece[PIECE_BYTES - 1] ^= 1;
        assert!(!content.matches(1, 0, &piece));
    }

    #[test]
    fn a_part_of_a_piece_matches_only_its_own_offset() {
        let content = Content::new("a");
        let mut piece = vec![0; PIECE_BYTES];
        content.fill(1, PIECE_BYTES, &mut piece);
        assert!(content.matches(1, PIECE_BYTES + 4096, &piece[4096..8192]));
        assert!(!content.matches(1, PIECE_BYTES, &piece[4096..8192]));
        assert!(!content.matches(1, 4096, &piece[4096..8192]));
    }
}
