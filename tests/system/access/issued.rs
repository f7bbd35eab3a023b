//! Directory with certificates that openssl has made, and a single node that uses them.

use std::fs;
use std::net::SocketAddr;
use std::process::{Command, Output};

use tempfile::TempDir;

use support::binary::{Running, errors, ringway, secret};
use support::ports;

/// Shell functions. `root NAME [DAYS]` makes an authority. `sign NAME ISSUER EXTENSIONS [OPTIONS]` makes `NAME.crt`,
/// and `NAME.key` unless it exists.
const FUNCTIONS: &str = r#"
    umask 077; NAMES=subjectAltName=DNS:ringway.internal,DNS:node-1.ringway.internal; CA=basicConstraints=CA:TRUE
    key() { [ -e $1.key ] || openssl ecparam -name ${2:-prime256v1} -genkey -out $1.key; }
    root() { key $1; openssl req -x509 -new -key $1.key -subj /CN=$1 -days ${2:-900} -out $1.crt; }
    sign() {
        key $1; printf '%b\n' "$3" >extensions; openssl req -new -key $1.key -subj /CN=$1 -out $1.csr
        openssl x509 -req -in $1.csr -CA $2.crt -CAkey $2.key -CAcreateserial -days 90 -extfile extensions \
            -out $1.crt $4
    }
"#;

/// Directory with a secret, the authority `ca` and the sound certificate `own`.
pub struct Issued {
    pub dir: TempDir,
    pub listen: SocketAddr,
    pub admin: SocketAddr,
}

impl Issued {
    /// Returns `None` on a machine without openssl.
    pub fn new() -> Option<Self> {
        if Command::new("openssl").arg("version").output().is_err() {
            support::skip("no openssl");
            return None;
        }
        let dir = tempfile::tempdir().expect("a directory");
        secret(dir.path(), "secret");
        let issued = Self { dir, listen: ports::address(), admin: ports::address() };
        issued.shell("root ca; sign own ca $NAMES");
        issued.configure("ca.crt own.crt own.key");
        issued.told("config permit --config node.toml");
        Some(issued)
    }

    /// Runs a script, which has to succeed.
    #[track_caller]
    pub fn shell(&self, script: &str) {
        let done =
            Command::new("sh").args(["-ec", &format!("{FUNCTIONS}{script}")]).current_dir(&self.dir).output();
        let done = done.expect("a shell");
        assert!(done.status.success(), "{script}: {}", errors(&done));
    }

    /// Writes `node.toml` with the files of authority, certificate and key.
    pub fn configure(&self, files: &str) {
        let keys = ["authority", "certificate", "key"].into_iter().zip(files.split(' '));
        let keys: String = keys.map(|(key, file)| format!("{key}_file = \"{file}\"\n")).collect();
        let Self { listen, admin, .. } = self;
        let text = format!(
            "{keys}tls = \"require\"\ncluster = \"{:032}\"\nnode = 1\nroot = \"root\"\nlisten = \"{listen}\"\n\
             admin = \"{admin}\"\nsecret_file = \"secret\"\nshards = 1\n[members]\n1 = \"{listen}\"\n",
            7
        );
        fs::write(self.dir.path().join("node.toml"), text).expect("written");
    }

    /// Starts a server that logs to the file `log`.
    pub fn start(&self, words: &str) -> Running {
        let mut command = self.command(words);
        command.stderr(fs::File::create(self.dir.path().join("log")).expect("made"));
        let mut running = Running::start(command);
        assert!(running.first_line().contains("listen"), "{}", self.text("log"));
        running
    }

    pub fn run(&self, words: &str) -> Output {
        self.command(words).output().expect("the binary runs")
    }

    /// Runs a command that has to succeed, and returns its output.
    #[track_caller]
    pub fn told(&self, words: &str) -> String {
        let done = self.run(words);
        assert!(done.status.success(), "{words}: {}", errors(&done));
        String::from_utf8(done.stdout).expect("utf-8")
    }

    pub fn text(&self, file: &str) -> String {
        fs::read_to_string(self.dir.path().join(file)).expect("there")
    }

    fn command(&self, words: &str) -> Command {
        let mut command = ringway();
        command.args(words.split(' ')).current_dir(&self.dir);
        command.env("RINGWAY_SECRET_FILE", "secret").env("RINGWAY_ENDPOINT", self.admin.to_string());
        command
    }
}
