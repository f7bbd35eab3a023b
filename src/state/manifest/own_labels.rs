//! Labels that an entry stores itself, because hardly another one has them, such as the tag of an object of S3.
//!
//! A shared label takes about 100 bytes beside its text, which is wasted on a single carrier.

/// Beginning of the names of such labels. They follow each other in the order of an entry's labels.
pub(super) const OWN_PREFIX: &str = "s3.";
/// End of each name and each value. No label contains it, because control characters are refused.
const END: char = '\0';

/// Names and values of an entry's own labels, in order.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub(super) struct OwnLabels(Box<str>);

impl OwnLabels {
    /// Takes the own labels among an entry's labels.
    pub(super) fn among<'a>(labels: impl Iterator<Item = (&'a str, &'a str)> + Clone) -> Self {
        let texts = labels.filter(|(name, _)| is_own(name)).flat_map(|(name, value)| [name, value]);
        let mut all = String::with_capacity(texts.clone().map(|text| text.len() + END.len_utf8()).sum());
        for text in texts {
            all.push_str(text);
            all.push(END);
        }
        Self(all.into())
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, &str)> + Clone {
        let mut texts = self.0.split_terminator(END);
        std::iter::from_fn(move || texts.next().zip(texts.next()))
    }

    pub(super) fn len(&self) -> usize {
        self.0.bytes().filter(|byte| *byte == END as u8).count() / 2
    }
}

pub(super) fn is_own(name: &str) -> bool {
    name.starts_with(OWN_PREFIX)
}

/// Returns the number under which the index has an own label. Other labels may have it too.
pub(super) fn number_of(name: &str, value: &str) -> u32 {
    let mut sum = crc32fast::Hasher::new();
    sum.update(name.as_bytes());
    sum.update(value.as_bytes());
    sum.finalize()
}
