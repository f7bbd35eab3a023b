//! Paths of the objects of uploads in parts. One folder has them all, so that an upload makes and leaves no folder.

/// Beginning of these paths. It sorts after the hidden paths beside it.
pub const UPLOADS_PREFIX: &str = ".ringway-puts/uploads/";

/// Path of an upload's record, or of one of its parts. The parts follow their record, in the order of their numbers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct UploadPath<'a> {
    /// Name of the upload, in hexadecimal digits.
    pub name: &'a str,
    /// Number of the part, or `None` for the record.
    pub part: Option<u16>,
}

impl<'a> UploadPath<'a> {
    /// Returns `None` for any other path.
    #[must_use]
    pub fn parse(path: &'a str) -> Option<Self> {
        let file = path.strip_prefix(UPLOADS_PREFIX)?;
        let (name, part) = match file.split_once('.') {
            None => (file, None),
            Some((_, number)) if number.len() != 5 || number.starts_with('+') => return None,
            Some((name, number)) => (name, Some(number.parse().ok()?)),
        };
        (!name.is_empty() && name.bytes().all(|byte| byte.is_ascii_hexdigit())).then_some(Self { name, part })
    }
}

impl std::fmt::Display for UploadPath<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{UPLOADS_PREFIX}{}", self.name)?;
        self.part.map_or(Ok(()), |number| write!(f, ".{number:05}"))
    }
}
