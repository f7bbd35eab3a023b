//! Generates the routes, the types and the problems of docs/reference/http.md from their doc comments.

use std::borrow::Cow;
use std::time::Duration;

use schemars::generate::SchemaSettings;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde_json::{Value, json};
use support::page::{generated, paragraphs};

use super::reference_tables::{PROBLEM_KIND, Tables, link, prose};
use super::routes::{
    self, Bytes, Html, Method, MetricsText, NoBody, ObjectsBody, Right, Route, TailPiece, Visitor,
};
use super::tails::TailHead;
use crate::base::problems::{Problem, ProblemKind, Severity};
use crate::daemon::http::{Empty, ErrorBody};
use crate::flows::backup::{BackupCheck, BackupList, BackupReport, RestoreReport};
use crate::flows::pull::report::PullOutcome;
use crate::flows::restore::ObjectsRequest;
use crate::node::host::doctor::HostCheck;
use crate::s3::figures::UploadStatus;
use crate::shard::types::copies::CopyReport;
use crate::shard::types::duties::ClusterReport;
use crate::shard::types::trash::{TrashedFile, UnaskedNode};

/// Gives each format that is not plain JSON the schema of the JSON in it.
macro_rules! schemas {
    ($($format:ty => $json:ty),+) => {$(
        impl JsonSchema for $format {
            fn inline_schema() -> bool {
                true
            }

            fn schema_name() -> Cow<'static, str> {
                stringify!($format).into()
            }

            fn json_schema(generator: &mut SchemaGenerator) -> Schema {
                generator.subschema_for::<$json>()
            }
        }
    )+};
}

schemas!(NoBody => Empty, Bytes => Empty, Html => Empty, MetricsText => Empty, TailPiece => TailHead);
schemas!(ObjectsBody => ObjectsRequest);

/// Route as the page shows it.
struct Shown {
    method: Method,
    /// Method and path.
    name: String,
    right: Right,
    doc: &'static str,
    body: Value,
    answer: Value,
}

/// Collector of the routes. A field may be optional in a body and not in an answer, so each has its own generator.
struct Collector {
    bodies: SchemaGenerator,
    answers: SchemaGenerator,
    routes: Vec<Shown>,
}

impl Visitor for Collector {
    fn visit<R: Route<Body: JsonSchema, Answer: JsonSchema>>(&mut self, doc: &'static str) {
        self.routes.push(Shown {
            method: R::METHOD,
            name: format!("{} {}", R::METHOD.name(), R::PATH),
            right: R::RIGHT,
            doc,
            body: self.bodies.subschema_for::<R::Body>().into(),
            answer: self.answers.subschema_for::<R::Answer>().into(),
        });
    }
}

/// Returns the types to which the head of the page links, although at most one route has them.
fn linked(answers: &mut SchemaGenerator) -> Vec<Value> {
    let schemas = [
        answers.subschema_for::<BackupCheck>(),
        answers.subschema_for::<BackupList>(),
        answers.subschema_for::<BackupReport>(),
        answers.subschema_for::<ClusterReport>(),
        answers.subschema_for::<CopyReport>(),
        answers.subschema_for::<ErrorBody>(),
        answers.subschema_for::<HostCheck>(),
        answers.subschema_for::<Problem>(),
        answers.subschema_for::<PullOutcome>(),
        answers.subschema_for::<RestoreReport>(),
        answers.subschema_for::<TrashedFile>(),
        answers.subschema_for::<UnaskedNode>(),
        answers.subschema_for::<UploadStatus>(),
    ];
    schemas.map(Value::from).into()
}

fn token(right: Right) -> &'static str {
    match right {
        Right::Open => "none",
        Right::Figures => "none by default",
        Right::Read => "read",
        Right::Full => "full",
    }
}

/// Returns the table of all routes, and a section for each route that has fields.
fn routes_text(routes: &[Shown], tables: &Tables) -> String {
    let mut index = "\n| route | token | meaning |\n|---|---|---|\n".to_owned();
    let mut sections = String::new();
    for Shown { method, name, right, doc, body, answer } in routes {
        let title = if *method == Method::Get { "parameter" } else { "body" };
        let fields = tables.document(title, body) + &tables.document("answer", answer);
        let mut cell = format!("`{name}`");
        if !fields.is_empty() {
            cell = link(&cell, name);
            sections += &format!("\n### {name}\n{fields}");
        }
        index += &format!("| {cell} | {} | {} |\n", token(*right), prose(doc));
    }
    index + &sections
}

fn problems_text(tables: &Tables) -> String {
    let mut text = paragraphs(
        "A problem is shown once the node has seen it for the seconds of its kind. Its remedy says what helps. \
         Later versions add kinds. The table has the usual [severity](status.md#the-verdict) of each kind.",
    );
    text += "\n\n| kind | severity | seconds | meaning |\n|---|---|---|---|\n";
    for (name, meaning) in tables.values(PROBLEM_KIND) {
        let kind = ProblemKind::named(name);
        let seconds = Duration::from(kind.patience()).as_secs();
        text += &format!("| `{name}` | {} | {seconds} | {meaning} |\n", kind.severity());
    }
    text
}

#[test]
fn the_page_has_every_route_with_every_field() {
    let mut answers = SchemaSettings::draft2020_12().for_serialize().into_generator();
    // Of two types with one name, the first one keeps it.
    let linked = linked(&mut answers);
    let bodies = SchemaSettings::draft2020_12().for_deserialize().into_generator();
    let mut collector = Collector { bodies, answers, routes: Vec::new() };
    routes::each(&mut collector);
    let mut definitions = collector.bodies.take_definitions(false);
    for (name, of_answer) in collector.answers.take_definitions(false) {
        let about = of_answer["description"].clone();
        let of_body = definitions.insert(name.clone(), of_answer);
        assert!(of_body.is_none_or(|other| other["description"] == about), "two types are called {name}");
    }
    let uses = Vec::from_iter(collector.routes.iter().flat_map(|route| [&route.body, &route.answer]));
    let tables = Tables::new(definitions, &uses, &linked);
    let routes = routes_text(&collector.routes, &tables);
    generated(
        "http",
        &format!("{routes}\n## Types\n{}\n## Problems\n\n{}", tables.sections(), problems_text(&tables)),
    );
}

/// These types have a `Serialize` of their own, which their schemas do not see.
#[test]
fn the_schemas_of_severities_and_kinds_have_the_names_that_a_node_writes() {
    let values = |schema: Schema| {
        let variants = schema.get("oneOf").and_then(Value::as_array).expect("variants");
        Value::from_iter(variants.iter().map(|variant| variant["const"].clone()))
    };
    assert_eq!(values(schemars::schema_for!(Severity)), json!(Severity::ALL));
    assert_eq!(values(schemars::schema_for!(ProblemKind)), json!(ProblemKind::ALL));
}

#[test]
#[should_panic = "Inner::bare lacks a doc comment"]
fn a_field_without_a_doc_comment_is_refused() {
    let definitions = json!({
        "Outer": { "properties": { "inner": { "description": "Inner.", "$ref": "#/$defs/Inner" } } },
        "Inner": { "description": "Inner.", "properties": { "bare": { "type": "string" } } },
    });
    let tables = Tables::new(definitions.as_object().expect("a map").clone(), &[], &[]);
    tables.document("answer", &json!({ "$ref": "#/$defs/Outer" }));
}
