//! True answers about features that Ringway lacks: no tags, the owner's ACL, no policy. Nothing is stored.

use hyper::StatusCode;

use super::answer::{Answer, Body, document, empty, owner};
use super::buckets;
use super::call::Call;
use super::commit::find;
use super::payload::Payload;
use super::wire::error::{Code, Result};
use super::wire::headers::{NO_GRANTS, NO_TAGS, OWNER};
use super::wire::names::path_of;
use super::wire::subresources::{Reply, Subresource};
use super::wire::xml::{Element, Xml};
use crate::handles::shard::Shard;
use crate::shard::types::error::LocateError;

const USER: &str = r#" xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type="CanonicalUser""#;
const ALL_RIGHTS: &str = "FULL_CONTROL";

pub(super) async fn answer(call: &Call, shard: &Shard, asked: &Subresource, body: Body) -> Result<Answer> {
    let head = &call.head;
    let sent = Payload::of_request(call, body, None)?.document().await?;
    buckets::check(shard, &head.bucket).await?;
    if !head.key.is_empty() {
        let path = path_of(&head.bucket, &head.key).map_err(|_| LocateError::NotFound)?;
        find(shard, &path).await?.ok_or(LocateError::NotFound)?;
    }
    let done_if = |holds, why: &str| {
        let message = format!("{} cannot do what its document asks for: {why}", asked.name);
        Code::NotImplemented.unless(holds, message).map(|()| empty(StatusCode::OK))
    };
    match asked.reply {
        Reply::Refused => Err(asked.refusal()),
        Reply::Absent(code) => {
            Err(code.because(format_args!("{} finds nothing, as Ringway lacks this feature", asked.name)))
        }
        Reply::Empty(root) => Ok(document(Xml::new(root))),
        Reply::NoItems(root) => Ok(one_value(root, "IsTruncated", "false")),
        Reply::Value(root, name, value) => Ok(one_value(root, name, value)),
        Reply::Deleted => Ok(empty(StatusCode::NO_CONTENT)),
        Reply::Acl => Ok(acl()),
        // Without a document, the headers have the ACL, and these are checked.
        Reply::SetAcl => {
            done_if(sent.is_empty() || is_own_acl(&Element::parse(&sent, "AccessControlPolicy")?), NO_GRANTS)
        }
        Reply::SetTags => done_if(
            Element::parse(&sent, "Tagging")?.children.iter().all(|set| set.children.is_empty()),
            NO_TAGS,
        ),
    }
}

fn one_value(root: &'static str, name: &str, value: &str) -> Answer {
    let mut xml = Xml::new(root);
    xml.leaf(name, value);
    document(xml)
}

fn acl() -> Answer {
    let mut xml = Xml::new("AccessControlPolicy");
    xml.group("Owner", owner).group("AccessControlList", |xml| {
        xml.group("Grant", |xml| _ = xml.group_with("Grantee", USER, owner).leaf("Permission", ALL_RIGHTS));
    });
    document(xml)
}

/// Returns whether an ACL leaves all rights to the owner, and gives none to others.
fn is_own_acl(policy: &Element) -> bool {
    let grants = Vec::from_iter(policy.all("AccessControlList").flat_map(|list| list.all("Grant")));
    let mut named = grants.iter().flat_map(|grant| grant.all("Grantee")).chain(policy.all("Owner"));
    named.all(|one| one.value("ID") == Some(OWNER))
        && grants.iter().any(|grant| grant.value("Permission") == Some(ALL_RIGHTS))
}
