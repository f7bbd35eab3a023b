//! XML: a writer for answers, and a reader for the documents that clients send.

use std::error::Error;
use std::fmt::{self, Display, Write};

use quick_xml::Reader;
use quick_xml::escape::resolve_xml_entity;
use quick_xml::events::{BytesStart, Event};

use super::error::{Code, Result};

/// First line of every answer's document.
pub(crate) const DECLARATION: &str = "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n";
/// Deepest nesting and most elements of a document. A rule of expiry is deepest, and 10,000 parts have most.
const DEPTH_MAX: usize = 6;
const ELEMENTS_MAX: usize = 80_000;

/// Most characters of a reason, which may quote the body.
const FLAW_CHARS_MAX: usize = 200;

/// Document that is being written.
pub(crate) struct Xml {
    text: String,
    root: &'static str,
}

/// Element of a document that was read.
#[derive(Default, PartialEq, Eq, Debug)]
pub(crate) struct Element {
    pub(crate) name: String,
    pub(crate) text: String,
    pub(crate) children: Vec<Self>,
}

/// Reason why a body is no document. The client gets it as a text.
type Flaw = Box<dyn Error>;

/// Writer that keeps text from becoming markup.
struct Escaping<'a>(&'a mut String);

impl Xml {
    pub(crate) fn new(root: &'static str) -> Self {
        let space = if root == "Error" { "" } else { " xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"" };
        Self { text: format!("{DECLARATION}<{root}{space}>"), root }
    }

    /// Adds an element with other elements.
    pub(crate) fn group(&mut self, name: &str, fill: impl FnOnce(&mut Self)) -> &mut Self {
        self.group_with(name, "", fill)
    }

    /// Adds such an element with attributes, each after a space.
    pub(crate) fn group_with(
        &mut self,
        name: &str,
        attributes: &'static str,
        fill: impl FnOnce(&mut Self),
    ) -> &mut Self {
        self.text.extend(["<", name, attributes, ">"]);
        fill(self);
        self.text.extend(["</", name, ">"]);
        self
    }

    /// Adds an element with a text.
    pub(crate) fn leaf(&mut self, name: &str, text: impl Display) -> &mut Self {
        self.group(name, |xml| xml.text(text))
    }

    /// Adds an element if it has a text.
    pub(crate) fn maybe(&mut self, name: &str, text: Option<impl Display>) -> &mut Self {
        match text {
            Some(text) => self.leaf(name, text),
            None => self,
        }
    }

    pub(crate) fn text(&mut self, text: impl Display) {
        write!(Escaping(&mut self.text), "{text}").expect("a string takes all text");
    }

    pub(crate) fn finish(mut self) -> String {
        self.text.extend(["</", self.root, ">"]);
        self.text
    }
}

impl Write for Escaping<'_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for one in text.chars() {
            match one {
                '<' => self.0.push_str("&lt;"),
                '>' => self.0.push_str("&gt;"),
                '&' => self.0.push_str("&amp;"),
                '"' => self.0.push_str("&quot;"),
                '\u{fffe}' | '\u{ffff}' => self.0.push(char::REPLACEMENT_CHARACTER),
                _ if one.is_control() => write!(self.0, "&#x{:X};", u32::from(one))?,
                _ => self.0.push(one),
            }
        }
        Ok(())
    }
}

impl Element {
    /// Reads a document with this root.
    pub(crate) fn parse(bytes: &[u8], root: &str) -> Result<Self> {
        read(bytes, root).map_err(|flaw| {
            let flaw = cause(&*flaw).to_string();
            Code::MalformedXML
                .because(format_args!("the body is no XML document `{root}`: {flaw:.FLAW_CHARS_MAX$}"))
        })
    }

    /// Returns the text of the child with this name.
    pub(crate) fn value(&self, name: &str) -> Option<&str> {
        self.all(name).next().map(|child| child.text.as_str())
    }

    pub(crate) fn all<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a Self> {
        self.children.iter().filter(move |child| child.name == name)
    }
}

/// Returns the cause of an error of quick-xml, whose own text has only its class.
fn cause<'a>(error: &'a (dyn Error + 'static)) -> &'a dyn Error {
    error.source().unwrap_or(error)
}

fn read(bytes: &[u8], root: &str) -> std::result::Result<Element, Flaw> {
    let text = std::str::from_utf8(bytes).ok().filter(|text| !text.contains('\0'));
    let mut reader = Reader::from_str(text.ok_or("its encoding is not UTF-8")?);
    reader.config_mut().expand_empty_elements = true;
    let mut document = Element::default();
    let mut open: Vec<Element> = Vec::new();
    let mut count = 0;
    loop {
        let text = &mut open.last_mut().unwrap_or(&mut document).text;
        let event = reader.read_event();
        match event.map_err(|error| format!("at byte {}: {}", reader.error_position(), cause(&error)))? {
            Event::Start(start) => {
                count += 1;
                if open.len() >= DEPTH_MAX || count > ELEMENTS_MAX {
                    return Err(
                        format!("it has over {DEPTH_MAX} levels, or over {ELEMENTS_MAX} elements").into()
                    );
                }
                open.push(begin(&start)?);
            }
            Event::End(_) => {
                let ended = open.pop().ok_or("an element ends that has not begun")?;
                open.last_mut().unwrap_or(&mut document).children.push(ended);
            }
            Event::Text(part) => text.push_str(&part),
            Event::CData(part) => text.push_str(&part),
            Event::GeneralRef(name) => match name.resolve_char_ref()? {
                Some(one) => text.push(one),
                None => {
                    let name = name.into_inner();
                    let unknown = || format!("a `&` is written `&amp;`, and `&{name};` is no entity");
                    text.push_str(resolve_xml_entity(&name).ok_or_else(unknown)?);
                }
            },
            Event::Decl(_) | Event::Comment(_) | Event::PI(_) => {}
            Event::DocType(_) | Event::Empty(_) => return Err("it has a `DOCTYPE`".into()),
            Event::Eof => break,
        }
    }
    if let Some(unclosed) = open.last() {
        return Err(format!("`{}` is not closed", unclosed.name).into());
    } else if !document.text.trim_matches(|one: char| one.is_whitespace() || one == '\u{feff}').is_empty() {
        return Err("it has text outside of all elements".into());
    }
    match <[Element; 1]>::try_from(document.children) {
        Ok([found]) if found.name == root => Ok(found),
        Ok([found]) => Err(format!("its root is `{}`", found.name).into()),
        Err(all) => Err(format!("it has {} roots", all.len()).into()),
    }
}

/// Returns the element of a start tag. An attribute is refused, because it may have been meant as a filter or a
/// condition. S3 has only those of namespaces, and the type of a `Grantee`, which each SDK spells in its own way.
fn begin(start: &BytesStart<'_>) -> std::result::Result<Element, Flaw> {
    let name = start.local_name().into_inner().to_owned();
    // The check for repeated attributes takes quadratic time.
    for attribute in start.attributes().with_checks(false) {
        let key = attribute?.key;
        if key.as_namespace_binding().is_none() && name != "Grantee" {
            let key = key.into_inner();
            return Err(format!("`{name}` has the attribute `{key}`; write it as an element").into());
        }
    }
    Ok(Element { name, ..Element::default() })
}
