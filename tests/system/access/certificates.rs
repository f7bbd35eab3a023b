//! Tests certificates as other tools make them and editors save them.

use ringway::NodeId;
use ringway::admin::access::{CertificateRole, Certificates};
use ringway::status::ProblemKind;

use crate::access::issued::Issued;
use support::binary::{content, errors, refused};
use support::seeds::Seeds;
use support::wait::until;

const CHECK: &str = "config check --config node.toml";
const DAY: u64 = 24 * 3600;

/// Regression test: certificates that no peer accepts passed the check, and refusals named the wrong file and no cause.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_flaw_fails_the_check_with_its_file_and_its_cause() {
    let Some(issued) = Issued::new() else { return };
    let certificates = [
        ("sign x ca subjectAltName=DNS:db1.example", "DNS:ringway.internal,DNS:node-1.ringway.internal"),
        ("sign x ca subjectAltName=DNS:node-1.ringway.internal", "lacks DNS:ringway.internal"),
        (r#"sign x ca "$NAMES\nextendedKeyUsage=serverAuth""#, "lacks clientAuth"),
        (r#"sign x ca "$NAMES\nextendedKeyUsage=clientAuth""#, "lacks serverAuth"),
        (r#"sign x ca "$NAMES\n$CA""#, "CA:TRUE"),
        ("sign x ca $NAMES -sha512", "SHA-256"),
        ("sign between ca $CA; sign x between $NAMES", "\"CN=between\" leads to no configured authority"),
        ("cp x.csr x.crt", "request"),
        ("openssl x509 -in own.crt -outform DER -out x.crt", "DER"),
        ("base64 own.crt >x.crt", "base64 -d"),
        ("head -3 own.crt >x.crt", "cut short"),
        ("sed '1s/^/# /' own.crt >x.crt", "no PEM section"),
        (": >x.crt", "empty"),
    ];
    let keys = [
        ("cp ca.key x.key", "does not belong"),
        ("openssl pkcs8 -topk8 -in own.key -passout pass:abcd -out x.key", "encrypted"),
        ("openssl ec -aes128 -in own.key -passout pass:abcd -out x.key", "encrypted"),
        (r"tr '\n' ' ' <own.key >x.key", "line breaks"),
        ("rm x.key; key x secp521r1", "P-384"),
    ];
    let alone = [("cp own.crt x.pem; chmod 644 x.pem", "key_file"), ("cat own.key >>x.pem", "chmod 600")];
    for (files, named, cases) in [
        ("ca.crt x.crt x.key", "x.crt: ", &certificates[..]),
        ("ca.crt own.crt x.key", "x.key: ", &keys),
        ("ca.crt x.pem", "x.pem: ", &alone),
        ("ca.key own.crt own.key", "ca.key: ", &[(":", "no certificate")]),
    ] {
        issued.configure(files);
        for (script, cause) in cases {
            issued.shell(script);
            let checked = issued.run(CHECK);
            refused(&checked, 3, cause);
            refused(&checked, 3, named);
        }
    }
}

#[test]
fn a_chain_works_in_any_order_and_the_first_expiry_on_its_path_is_warned_of() {
    let Some(issued) = Issued::new() else { return };
    issued.shell(
        "root unrelated 3; cat unrelated.crt ca.crt >all.crt; openssl genpkey -algorithm ed25519 -out x.key",
    );
    issued.configure("all.crt x.pem");
    issued.shell(
        "sign between ca $CA '-days 9'; sign x between $NAMES; cat ca.crt between.crt x.key x.crt >x.pem",
    );
    assert!(issued.told(CHECK).contains("the intermediate certificate \"CN=between\" ends in"));

    let (all, own, role) = (issued.text("all.crt"), issued.text("x.pem"), CertificateRole::Node(NodeId(1)));
    let read = Certificates::from_pem(all.as_bytes(), own.as_bytes(), own.as_bytes()).expect("sound");
    let (early, late) = (read.own().ends_at - 91 * DAY, read.own().ends_at - DAY);
    assert!(read.check(role, early).expect_err("early").why.contains("not valid before"));
    assert!(read.check(role, late).expect_err("late").why.contains("\"CN=between\" has ended"));
    assert_eq!(read.problem(role, late).expect("late").kind, ProblemKind::CertificateEnds);

    issued.shell("sign between ca $CA; cat between.crt >>x.pem");
    assert!(!issued.told(CHECK).contains("problem"), "the longer path counts");
    issued.shell("root ca 9; cp ca.crt all.crt");
    assert!(issued.told(CHECK).contains("the authority \"CN=ca\" ends in"));
}

#[test]
fn no_editor_changes_what_is_read_and_no_damage_shows_the_key() {
    let Some(issued) = Issued::new() else { return };
    let texts = ["ca.crt", "own.crt", "own.key"].map(|file| issued.text(file));
    let read = |bytes: &[u8]| Certificates::from_pem(bytes, bytes, bytes);
    let expected = read(texts.concat().as_bytes()).expect("sound");
    for seed in Seeds::all_of(1..=100) {
        let mut draws = content(seed, 32).into_iter().map(usize::from);
        let mut draw = |count: usize| draws.next().expect("enough") % count;
        let mut joined = String::new();
        for text in &texts {
            let start = ["", "\u{feff}", "\nSubject: Zoë\n"][draw(3)];
            let line = ["\n", "\r\n", "\r", " \t\n", "\n    ", "\n\n", "\n\u{a0}"][draw(7)];
            joined += &format!("{start}{}{}", text.trim_end().replace('\n', line), ["", "\n"][draw(2)]);
        }
        let mut saved = match draw(3) {
            0 => Vec::from_iter(joined.encode_utf16().flat_map(u16::to_le_bytes)),
            1 => Vec::from_iter(joined.encode_utf16().flat_map(u16::to_be_bytes)),
            _ => joined.into_bytes(),
        };
        assert_eq!(read(&saved).as_ref(), Ok(&expected));
        let from = (draw(256) * 256 + draw(256)) % saved.len();
        saved.drain(from..saved.len().min(from + draw(40)));
        if let Err(error) = read(&saved) {
            assert!(!error.why.contains('[') && error.why.split(' ').all(|word| word.len() < 32), "{error}");
        }
    }
}

/// Regression test: the certificates lacked the authority key identifier, so Python from 3.13 on refused them.
#[test]
fn own_certificates_pass_strict_checks_and_those_of_earlier_versions_are_renewed() {
    let Some(issued) = Issued::new() else { return };
    let verify = "openssl verify -x509_strict -purpose sslserver -CAfile made/authority.pem made/node-1.pem";
    issued.told("certs made --node 1");
    issued.shell(verify);
    issued.shell(
        r#"cp made/authority.pem a.crt; cp made/authority.key a.key; sign x a "$NAMES\nauthorityKeyIdentifier=none"
           cat x.crt x.key >made/node-1.pem; cat ca.crt a.crt >made/authority.pem"#,
    );
    assert!(issued.told("certs made --days 70").contains("renewed"));
    issued.shell(&format!("openssl x509 -in made/node-1.pem -checkend {}", 89 * DAY));
    issued.shell(verify);
    assert!(errors(&issued.run("certs made --renew-within 4000")).contains("days left"));
    issued.shell("cp ca.crt made/authority.pem");
    refused(&issued.run("certs made --node 2"), 3, "does not belong to authority.key");
}

/// Regression test: a node took a certificate of another authority, and was cut off at its next connection.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_reports_a_flawed_certificate_and_never_changes_to_one() {
    let Some(issued) = Issued::new() else { return };
    issued.shell("cp own.crt sound.crt; root other; sign own other $NAMES; cp own.crt foreign.crt");
    issued.shell("root leaked; cp ca.crt kept.crt; cat leaked.crt >>ca.crt");
    let _node = issued.start("node --config node.toml --bootstrap");
    let has = |words| issued.told("status -o json").contains(words);
    until("the flaw is reported", || has("certificate_refused"));
    issued.shell("cp kept.crt ca.crt");
    issued.told("reload");
    issued.shell("mv sound.crt own.crt");
    issued.told("reload");
    until("the flaw is over", || !has("certificate_refused"));
    issued.shell("mv leaked.crt ca.crt");
    refused(&issued.run("reload"), 3, "own.crt: the issuer");
    issued.shell("mv foreign.crt own.crt; mv kept.crt ca.crt");
    refused(&issued.run("reload"), 3, "own.crt: the issuer");
    until("the renewal is refused", || has("the old one stays"));
    assert!(!has("certificate_refused"));
}

/// Regression test: `serve` kept its first certificate, so that all pulls failed after its end.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_serve_warns_of_the_expiry_of_its_certificate_and_takes_up_new_files() {
    let Some(issued) = Issued::new() else { return };
    issued.shell(
        r#"mkdir source; sign own ca $NAMES '-days 9'; root next; sign puller next extendedKeyUsage=clientAuth
           sign new next "$NAMES\nextendedKeyUsage=serverAuth""#,
    );
    let files = |authority, own| {
        let source = format!("{} --secret-file secret", issued.listen);
        format!("{source} --authority-file {authority}.crt --certificate-file {own}.crt --key-file {own}.key")
    };
    let _serve = issued.start(&format!("serve source --cache cache --listen {}", files("ca", "own")));
    until("the end is warned of", || issued.text("log").contains("the certificate ends in"));
    issued.shell("cp next.crt ca.crt; cp new.crt own.crt; cp new.key own.key");
    let pull = format!("pull {} copy", files("next", "puller"));
    until("a puller of the next authority is served", || issued.run(&pull).status.success());
}

/// Regression test: both failed the check, so a rolling restart never began.
#[test]
fn a_coming_expiry_and_keys_that_wait_for_a_restart_are_notes_of_the_verdict() {
    let Some(issued) = Issued::new() else { return };
    issued.shell("sign own ca $NAMES '-days 9'; sed -i '1i trash.free_percent = 0' node.toml");
    let _node = issued.start("node --config node.toml --bootstrap");
    issued.shell("sed -i '1i cores.count = 7' node.toml");
    issued.told("reload");
    until("both are notes", || {
        let checked = issued.run("cluster --check");
        let text = String::from_utf8_lossy(&checked.stdout);
        checked.status.success()
            && text.contains("warning on node 1: the certificate ends")
            && text.contains("cores.count")
    });
    issued.shell("echo nonsense >>node.toml");
    refused(&issued.run("reload"), 3, "node.toml");
    assert_eq!(issued.run("cluster --check").status.code(), Some(8));
}

#[test]
fn a_reload_reaches_an_unspecified_admin_address_by_loopback() {
    let Some(issued) = Issued::new() else { return };
    let port = issued.admin.port();
    issued.shell(&format!(
        r#"sign own ca $NAMES,IP:127.0.0.1
           sed -i 's/^admin = .*/admin = "127.0.0.1:{port}"\nadmin_tls = true/' node.toml
           sed '/^admin =/s/127.0.0.1/0.0.0.0/' node.toml >any.toml"#
    ));
    let _node = issued.start("node --config node.toml");
    issued.told("reload --config any.toml");
}
