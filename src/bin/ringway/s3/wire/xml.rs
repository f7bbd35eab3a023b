//! XML: a writer for answers, and a reader for the documents that clients send.

use std::fmt::{self, Display, Write};

use quick_xml::Reader;
use quick_xml::escape::resolve_xml_entity;
use quick_xml::events::Event;

use super::error::{Code, Result};

/// First line of every answer's document.
pub(crate) const DECLARATION: &str = "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n";
/// Deepest nesting and most elements of a document. A rule of expiry is deepest, and 10,000 parts have most.
const DEPTH_MAX: usize = 6;
const ELEMENTS_MAX: usize = 80_000;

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
        let found = std::str::from_utf8(bytes).ok().and_then(read).filter(|found| found.name == root);
        found.ok_or_else(|| Code::MalformedXML.because(format_args!("the body is no XML document `{root}`")))
    }

    /// Returns the text of the child with this name.
    pub(crate) fn value(&self, name: &str) -> Option<&str> {
        self.all(name).next().map(|child| child.text.as_str())
    }

    pub(crate) fn all<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a Self> {
        self.children.iter().filter(move |child| child.name == name)
    }
}

fn read(text: &str) -> Option<Element> {
    let mut reader = Reader::from_str(text);
    let mut open = vec![Element::default()];
    let mut count = 0;
    reader.config_mut().expand_empty_elements = true;
    loop {
        let text = &mut open.last_mut()?.text;
        match reader.read_event().ok()? {
            Event::Start(start) => {
                count += 1;
                (open.len() <= DEPTH_MAX && count <= ELEMENTS_MAX).then_some(())?;
                let name = String::from_utf8_lossy(start.local_name().as_ref()).into_owned();
                open.push(Element { name, ..Element::default() });
            }
            Event::End(_) => {
                let ended = open.pop()?;
                open.last_mut()?.children.push(ended);
            }
            Event::Text(part) => text.push_str(&part.decode().ok()?),
            Event::CData(part) => text.push_str(&part.decode().ok()?),
            Event::GeneralRef(name) => match name.resolve_char_ref().ok()? {
                Some(one) => text.push(one),
                None => text.push_str(resolve_xml_entity(&name.decode().ok()?)?),
            },
            Event::Decl(_) | Event::Comment(_) | Event::PI(_) => {}
            Event::DocType(_) | Event::Empty(_) => return None,
            Event::Eof => break,
        }
    }
    let [document] = <[Element; 1]>::try_from(open).ok()?;
    <[Element; 1]>::try_from(document.children).ok().map(|[root]| root)
}
