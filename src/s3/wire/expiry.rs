//! Rules of expiry: S3's lifecycle configuration, as far as Ringway has it, and the JSON in which a bucket stores it.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::error::{Code, Error, Result};
use super::names::KEY_BYTES_MAX;
use super::xml::{Element, Xml};

const ROOT: &str = "LifecycleConfiguration";
/// Limits of S3.
const RULES_MAX: usize = 1000;
const ID_CHARS_MAX: usize = 255;

/// Rules of one bucket. A node that does not know a field must not obey the rest, which would select more keys.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[serde(deny_unknown_fields)]
pub(crate) struct ExpiryRules {
    pub rules: Vec<ExpiryRule>,
}

#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[serde(deny_unknown_fields)]
pub(crate) struct ExpiryRule {
    pub id: String,
    pub(crate) is_enabled: bool,
    pub prefix: String,
    /// Whether the prefix was given in a `Filter`. Clients compare the answer with what they have sent.
    pub(crate) has_filter: bool,
    /// Days after which a key is deleted, and after which an upload is aborted.
    pub(crate) key_days: Option<u32>,
    pub(crate) upload_days: Option<u32>,
}

impl ExpiryRules {
    /// Reads a client's document. Any element that would select other keys, or do something else, is refused.
    pub fn parse(document: &[u8]) -> Result<Self> {
        let root = Element::parse(document, ROOT)?;
        only(&root, "Rule")?;
        let rules = (1..).zip(root.all("Rule")).map(|(number, rule)| ExpiryRule::parse(rule, number));
        let rules = rules.collect::<Result<Vec<_>>>()?;
        Code::MalformedXML.unless(!rules.is_empty(), "a configuration has at least one `Rule`")?;
        Code::InvalidRequest
            .unless(rules.len() <= RULES_MAX, format_args!("a bucket has at most {RULES_MAX} rules"))?;
        let ids = BTreeSet::from_iter(rules.iter().map(|rule| &rule.id));
        Code::InvalidArgument.unless(ids.len() == rules.len(), "two rules have the same `ID`")?;
        Ok(Self { rules })
    }

    pub fn document(&self) -> Xml {
        let mut xml = Xml::new(ROOT);
        for rule in &self.rules {
            xml.group("Rule", |xml| rule.write(xml));
        }
        xml
    }
}

impl ExpiryRule {
    fn parse(rule: &Element, number: usize) -> Result<Self> {
        only(rule, "ID Status Prefix Filter Expiration AbortIncompleteMultipartUpload")?;
        let id = text(rule, "ID")?.filter(|id| !id.is_empty());
        let id = id.map_or_else(|| format!("unnamed-rule-{number}"), str::to_owned);
        Code::InvalidArgument.unless(
            id.chars().count() <= ID_CHARS_MAX,
            format_args!("an `ID` has at most {ID_CHARS_MAX} characters"),
        )?;
        let is_enabled = match text(rule, "Status")?.map(str::trim) {
            Some("Enabled") => true,
            Some("Disabled") => false,
            _ => return Err(Code::MalformedXML.because("the `Status` of a rule is `Enabled` or `Disabled`")),
        };
        let key_days = days(rule, "Expiration", "Days")?;
        let upload_days = days(rule, "AbortIncompleteMultipartUpload", "DaysAfterInitiation")?;
        Code::InvalidRequest.unless(
            key_days.or(upload_days).is_some(),
            "a rule needs `Expiration` or `AbortIncompleteMultipartUpload`",
        )?;
        let has_filter = rule.all("Filter").next().is_some();
        Ok(Self { id, is_enabled, prefix: prefix(rule)?, has_filter, key_days, upload_days })
    }

    fn write(&self, xml: &mut Xml) {
        xml.leaf("ID", &self.id);
        if self.has_filter {
            xml.group("Filter", |xml| _ = xml.leaf("Prefix", &self.prefix));
        } else {
            xml.leaf("Prefix", &self.prefix);
        }
        xml.leaf("Status", if self.is_enabled { "Enabled" } else { "Disabled" });
        if let Some(days) = self.key_days {
            xml.group("Expiration", |xml| _ = xml.leaf("Days", days));
        }
        if let Some(days) = self.upload_days {
            xml.group("AbortIncompleteMultipartUpload", |xml| _ = xml.leaf("DaysAfterInitiation", days));
        }
    }
}

/// Returns the prefix of a rule, which has three possible places.
fn prefix(rule: &Element) -> Result<String> {
    let filter = child(rule, "Filter")?;
    filter.map_or(Ok(()), |filter| only(filter, "Prefix And"))?;
    let and = filter.map(|filter| child(filter, "And")).transpose()?.flatten();
    and.map_or(Ok(()), |and| only(and, "Prefix"))?;
    let mut given = Vec::new();
    for place in [Some(rule), filter, and].into_iter().flatten() {
        given.extend(text(place, "Prefix")?.filter(|prefix| !prefix.is_empty()));
    }
    Code::MalformedXML.unless(given.len() <= 1, "a rule has one `Prefix`")?;
    let prefix = given.pop().unwrap_or_default();
    Code::InvalidArgument.unless(
        prefix.len() <= KEY_BYTES_MAX && !prefix.starts_with('/') && !prefix.contains(char::is_control),
        "no key can have this prefix: it is too long, begins with `/`, or has a control character",
    )?;
    Ok(prefix.to_owned())
}

/// Returns the days of an action, if the rule has it.
fn days(rule: &Element, action: &str, name: &str) -> Result<Option<u32>> {
    let Some(action) = child(rule, action)? else { return Ok(None) };
    only(action, &format!("{name} ExpiredObjectDeleteMarker"))?;
    if text(action, "ExpiredObjectDeleteMarker")?.is_some_and(|word| word.trim() != "false") {
        return Err(lacking("ExpiredObjectDeleteMarker"));
    }
    let days = text(action, name)?.and_then(|days| days.trim().parse().ok()).filter(|days| *days > 0);
    days.map(Some)
        .ok_or_else(|| Code::InvalidArgument.because(format_args!("`{name}` is a whole number from 1 on")))
}

/// Checks that an element has only children with these names, and no text that may have been meant as a filter.
fn only(element: &Element, names: &str) -> Result<()> {
    let other = element.children.iter().find(|child| !names.split(' ').any(|name| name == child.name));
    other.map_or(Ok(()), |other| Err(lacking(&other.name)))?;
    Code::MalformedXML
        .unless(element.text.trim().is_empty(), format_args!("`{}` has elements, and no text", element.name))
}

fn child<'a>(element: &'a Element, name: &str) -> Result<Option<&'a Element>> {
    Code::MalformedXML.unless(element.all(name).count() <= 1, format_args!("`{name}` is given twice"))?;
    Ok(element.all(name).next())
}

fn text<'a>(element: &'a Element, name: &str) -> Result<Option<&'a str>> {
    let Some(child) = child(element, name)? else { return Ok(None) };
    Code::MalformedXML
        .unless(child.children.is_empty(), format_args!("`{name}` has a text, and no elements"))?;
    Ok(Some(&child.text))
}

fn lacking(name: &str) -> Error {
    Code::NotImplemented.because(format_args!(
        "Ringway has no rule with `{name:.64}`; it has `Expiration` in days and \
         `AbortIncompleteMultipartUpload`, by prefix"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOUND: &str = "<LifecycleConfiguration><Rule><ID>a</ID><Filter><Prefix>logs/</Prefix></Filter>\
        <Status>Enabled</Status><Expiration><Days>30</Days></Expiration></Rule></LifecycleConfiguration>";

    #[test]
    fn all_rules_read_back_from_their_documents() {
        let prefixes = ["", " ", "a<b>&\"/", "é/𝄞"];
        let rules = (0..64_u32).map(|bits| ExpiryRule {
            id: format!("<{bits}>"),
            is_enabled: bits & 1 > 0,
            prefix: prefixes[bits as usize >> 4].to_owned(),
            has_filter: bits & 2 > 0,
            key_days: (bits & 4 > 0).then_some(u32::MAX - bits),
            upload_days: (bits & 12 != 4).then_some(bits + 1),
        });
        let rules = ExpiryRules { rules: rules.collect() };
        assert_eq!(ExpiryRules::parse(rules.document().finish().as_bytes()), Ok(rules));
    }

    #[test]
    fn a_rule_that_would_select_other_keys_or_do_something_else_is_refused() {
        let prefix = "<Prefix>logs/</Prefix>";
        for (from, to, code) in [
            (prefix, "<Tag><Key>a</Key><Value>b</Value></Tag>", Code::NotImplemented),
            (prefix, "<And><Prefix>a</Prefix><Tag><Key>a</Key></Tag></And>", Code::NotImplemented),
            (prefix, "<ObjectSizeGreaterThan>1</ObjectSizeGreaterThan>", Code::NotImplemented),
            ("<Filter><Prefix>logs/</Prefix></Filter>", "<Filter Prefix='logs/'/>", Code::MalformedXML),
            (prefix, "<Prefix value='logs/'/>", Code::MalformedXML),
            (prefix, "logs/", Code::MalformedXML),
            (prefix, "<Prefix><Prefix>logs/</Prefix></Prefix>", Code::MalformedXML),
            (prefix, "<Prefix></Prefix><Prefix>logs/</Prefix>", Code::MalformedXML),
            ("<ID>a</ID>", "<Prefix>other/</Prefix>", Code::MalformedXML),
            ("<ID>a</ID>", "<Transition><Days>1</Days></Transition>", Code::NotImplemented),
            ("<Days>30</Days>", "<Date>2030-01-01T00:00:00Z</Date>", Code::NotImplemented),
            ("30", "0", Code::InvalidArgument),
            ("30", "1.5", Code::InvalidArgument),
            ("logs/", "/logs/", Code::InvalidArgument),
            ("Enabled", "enabled", Code::MalformedXML),
        ] {
            let parsed = ExpiryRules::parse(SOUND.replace(from, to).as_bytes());
            assert_eq!(parsed.map_err(|error| error.code), Err(code), "{to}");
        }
    }

    /// A slip within the prefix or the days makes another valid rule.
    #[test]
    fn no_lost_character_lets_a_rule_select_all_keys() {
        for at in 0..SOUND.len() {
            let parsed = ExpiryRules::parse([&SOUND[..at], &SOUND[at + 1..]].concat().as_bytes());
            assert!(parsed.iter().flat_map(|all| &all.rules).all(|rule| rule.prefix.len() >= 4), "{at}");
        }
    }
}
