//! Checks that a program which was compiled with the header of the last release fits the present header.
//! `tests/system/capi` compares the header with the library.

/// Returns the functions, the values of enums and the other types of a header that cbindgen has written. Each
/// line is one fact on which a compiled program relies.
fn facts(header: &str) -> Vec<String> {
    let is_code = |line: &&str| !line.starts_with(['#', '*', '/']) && !line.contains("extern \"C\"");
    let code = header.lines().map(str::trim).filter(is_code).collect::<Vec<_>>().join(" ");
    let (mut facts, mut depth) = (Vec::new(), 0);
    let ends = |character| {
        depth += i32::from(character == '{') - i32::from(character == '}');
        character == ';' && depth == 0
    };
    for declaration in code.split(ends) {
        let declaration = declaration.split_whitespace().collect::<Vec<_>>().join(" ");
        if let Some((name, values)) =
            declaration.strip_prefix("typedef enum ").and_then(|it| it.split_once(" {"))
        {
            let values = values.split(',').map(str::trim).filter(|value| value.contains('='));
            facts.extend(values.map(|value| format!("enum {name}: {value}")));
        } else if let Some((function, parameters)) = declaration.rsplit_once('(') {
            let types: Vec<_> = parameters.trim_end_matches(')').split(", ").map(without_name).collect();
            facts.push(format!("{function}({})", types.join(", ")));
        } else if !declaration.is_empty() {
            facts.push(declaration);
        }
    }
    facts
}

/// Returns the type of a parameter.
fn without_name(parameter: &str) -> &str {
    parameter.rfind([' ', '*']).map_or(parameter, |end| parameter[..=end].trim_end())
}

#[test]
fn the_header_keeps_the_values_layouts_and_signatures_of_the_last_release() {
    let present = facts(&crate::read("include/ringway.h"));
    let released = facts(&crate::read("tests/system/capi/released/ringway.h"));
    assert!(released.len() > 50, "the declarations were found");
    crate::none(released.into_iter().filter(|fact| !present.contains(fact)));
}

#[test]
fn a_header_gives_its_values_layouts_and_signatures_without_comments_and_names_of_parameters() {
    let header = "#define A 2\n/**\n * Returns; (x).\n */\ntypedef enum Way {\n  // One.\n  WAY_A = 0,\n  WAY_B = 4,\n\
        } Way;\ntypedef struct Two {\n  int a;\n  char *b;\n} Two;\nextern \"C\" {\nint f(void);\n\
        enum Way g(const char **path,\n   uint64_t index);\n}  // extern \"C\"\n";
    let expected = [
        "enum Way: WAY_A = 0",
        "enum Way: WAY_B = 4",
        "typedef struct Two { int a; char *b; } Two",
        "int f(void)",
        "enum Way g(const char **, uint64_t)",
    ];
    assert_eq!(facts(header), expected);
}
