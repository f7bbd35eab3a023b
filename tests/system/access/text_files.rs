//! Tests the files that people write, in the encodings that editors save.

use std::fs;

use super::issued::Issued;
use support::binary::{refused, write_private};
use support::ports;

const CHECK: &str = "config check --config node.toml";
const FILES: [&str; 6] = ["node.toml", "secret", "keys.toml", "ca.crt", "own.crt", "own.key"];

/// Returns a text with CRLF: in UTF-8 without and with a byte order mark, and in both orders of UTF-16.
fn forms(text: &str) -> [Vec<u8>; 4] {
    let text = text.replace('\n', "\r\n");
    let marked = format!("\u{feff}{text}");
    let wide = |order: fn(u16) -> [u8; 2]| Vec::from_iter(marked.encode_utf16().flat_map(order));
    [text.into_bytes(), marked.clone().into_bytes(), wide(u16::to_le_bytes), wide(u16::to_be_bytes)]
}

/// Returns the directory of a node that has each kind of file.
fn with_all_files() -> Option<Issued> {
    let issued = Issued::new()?;
    let s3 = format!("[s3]\nlisten = \"{}\"\nkeys_file = \"keys.toml\"\n", ports::address());
    fs::write(issued.dir.path().join("node.toml"), issued.text("node.toml") + &s3).expect("written");
    write_private(issued.dir.path(), "keys.toml", b"[[key]]\nid = \"shop\"\nsecret = \"0123456789abcdef\"\n");
    Some(issued)
}

#[test]
fn a_node_and_its_commands_read_every_file_in_every_encoding() {
    let Some(issued) = with_all_files() else { return };
    let token = issued.told("token");
    let saved = FILES.map(|file| forms(&issued.text(file)));
    let _node = issued.start("node --config node.toml");
    for (index, token_file) in forms(&token).iter().enumerate() {
        for (file, forms) in FILES.iter().zip(&saved) {
            write_private(issued.dir.path(), file, &forms[index]);
        }
        issued.told(CHECK);
        assert_eq!(issued.told("token"), token, "the secret is the same in form {index}");
        write_private(issued.dir.path(), "token", token_file);
        issued.told("reload --secret-file token");
    }
}

#[test]
fn a_file_that_is_no_text_is_refused_with_its_name_and_the_cause() {
    let Some(issued) = with_all_files() else { return };
    for file in FILES {
        let sound = issued.text(file);
        write_private(issued.dir.path(), file, b"caf\xe9\n");
        let checked = issued.run(CHECK);
        refused(&checked, 3, file);
        refused(&checked, 3, "the file has bytes that are no");
        write_private(issued.dir.path(), file, sound.as_bytes());
    }
}
