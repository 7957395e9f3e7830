//! Writes include/raft/raft.h: one cbindgen output for each section of raft-ffi, put together in the order in which the
//! header is read, behind an opening with the program of the README. From that header come the enums and the plain
//! structs of the other languages, and the places of their fields. With `--check` it writes nothing, and fails if a
//! committed file differs.

mod c;
mod comment;
mod cpp;
mod description;
mod go;
mod java;
mod javascript;
mod python;

use std::path::Path;
use std::process::ExitCode;
use std::{env, fs};

use cbindgen::{
    Builder, Config, DocumentationLength, DocumentationStyle, ExportConfig, FunctionConfig, Language, Layout, Style,
};

use crate::comment::WIDTH_COLUMNS;
use crate::description::Description;

/// The sections in order: the files in raft-ffi/src, and the title.
const SECTIONS: [(&[&str], &str); 24] = [
    (&["version"], "Version"),
    (&["error"], "Errors"),
    (&["names"], "Names"),
    (&["config"], "Configuration"),
    (&["edge/live", "server"], "Server"),
    (&["edge/live", "group"], "Groups and members"),
    (&["state_machine"], "State machine"),
    (&["start"], "Starting a group"),
    (&["propose"], "Proposing"),
    (&["edge/live", "session"], "Sessions"),
    (&["read"], "Reading"),
    (&["edge/live", "client"], "Clients"),
    (&["snapshot"], "Snapshots"),
    (&["change"], "Changing members and leader"),
    (&["stop"], "Stopping and deleting a group"),
    (&["digest"], "Consistency checks"),
    (&["status"], "Status"),
    (&["watch"], "Watching"),
    (&["edge/live", "coordination/client"], "Coordination: clients"),
    (&["coordination/keys"], "Coordination: keys"),
    (&["coordination/leases"], "Coordination: leases, elections and locks"),
    (&["directory"], "Directories without a server"),
    (&["simulate"], "Testing your state machine"),
    (&["poll/work_types", "poll/work"], "Poll mode"),
];

const OPENING: &str = include_str!("opening.h");
const CLOSING: &str = "\n#ifdef __cplusplus\n}\n#endif\n\n#endif /* RAFT_RAFT_H */\n";

fn main() -> ExitCode {
    match run(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")) {
        Ok(()) => ExitCode::SUCCESS,
        Err(message) => {
            eprintln!("raft-header: {message}");
            ExitCode::FAILURE
        }
    }
}

fn run(root: &Path) -> Result<(), String> {
    let stale = stale(root)?;
    match env::args().nth(1).as_deref() {
        None => stale
            .iter()
            .try_for_each(|(path, text)| fs::write(root.join(path), text).map_err(|error| format!("{path}: {error}"))),
        Some("--check") if stale.is_empty() => Ok(()),
        Some("--check") => {
            let paths: Vec<_> = stale.iter().map(|(path, _)| path.as_str()).collect();
            Err(format!("run `make header`, and commit what it changes: {}", paths.join(", ")))
        }
        Some(other) => Err(format!("unknown argument {other}; there is only --check")),
    }
}

/// The files that are not what the sources say, with what they should be.
fn stale(root: &Path) -> Result<Vec<(String, String)>, String> {
    let header = header(root)?;
    let all = Description::read(&header);
    let statuses = read(&root.join("raft-proto/src/types/status.rs"))?;
    let mut files = java::files(&all);
    let others = [
        ("include/raft/raft.h", header),
        ("include/raft/types.hpp", cpp::types(&all)),
        ("raft-ffi/src/edge/name_table.rs", c::names(&all)),
        ("raft-ffi/tests/c/abi/layout.c", c::layout(&all)),
        ("bindings/go/types.go", go::types(&all)),
        ("bindings/node/types.js", javascript::module(&all)),
        ("bindings/node/types.d.ts", javascript::types(&all)),
        ("python/raft_engine/_described.py", python::module(&all, &statuses)),
        ("python/src/described.rs", python::conversions(&statuses)),
    ];
    files.extend(others.map(|(path, text)| (path.to_owned(), text)));
    for (_, text) in &mut files {
        *text = text.replacen("NOTE", "Made by `make header`. Do not edit.", 1);
    }
    files.retain(|(path, text)| fs::read_to_string(root.join(path)).ok().as_ref() != Some(text));
    Ok(files)
}

fn read(path: &Path) -> Result<String, String> {
    fs::read_to_string(path).map_err(|error| format!("{}: {error}", path.display()))
}

/// The first program in C of a page in Markdown.
fn program(page: &str) -> Option<&str> {
    Some(page.split_once("```c\n")?.1.split_once("```\n")?.0)
}

/// The whole header.
fn header(root: &Path) -> Result<String, String> {
    let (sources, readme) = (root.join("raft-ffi/src"), root.join("README.md"));
    let page = read(&readme)?;
    let program = program(&page).ok_or("README.md has no program in C")?;
    let lines: Vec<String> = program.lines().map(|line| format!(" *   {line}").trim_end().to_owned()).collect();
    let mut header = OPENING.replace(" *   PROGRAM", &lines.join("\n"));
    for (files, title) in SECTIONS {
        let rule = "-".repeat(WIDTH_COLUMNS - 12 - title.len());
        header.push_str(&format!("\n/* ---- {title} {rule} */\n\n"));
        header.push_str(&section(&sources, files, &header)?);
    }
    header.push_str(CLOSING);
    Ok(header)
}

/// What the files of one section export, as C, without the types that the header has so far.
fn section(sources: &Path, files: &[&str], header: &str) -> Result<String, String> {
    let type_of = |line: &str| Some(line.strip_prefix("typedef struct ")?.split(' ').next()?.to_owned());
    let config = Config {
        language: Language::C,
        style: Style::Both,
        no_includes: true,
        usize_is_size_t: true,
        documentation_style: DocumentationStyle::Doxy,
        documentation_length: DocumentationLength::Full,
        line_length: 100,
        tab_width: 4,
        function: FunctionConfig { args: Layout::Auto, ..FunctionConfig::default() },
        // No function of their sections names them, and so nothing else would bring them in.
        export: ExportConfig {
            include: vec!["raft_state_machine".into(), "raft_setting".into()],
            exclude: header.lines().filter_map(type_of).collect(),
            ..ExportConfig::default()
        },
        ..Config::default()
    };
    let builder = files.iter().fold(Builder::new().with_config(config), |builder, file| {
        builder.with_src(sources.join(file).with_extension("rs"))
    });
    let bindings = builder.generate().map_err(|error| format!("{files:?}: {error}"))?;
    let mut text = Vec::new();
    bindings.write(&mut text);
    let text = String::from_utf8(text).map_err(|error| format!("{files:?}: {error}"))?;
    Ok(enums(&tidy(&text)))
}

/// The text with an enum for each family of constants, because other languages do not see macros. Versions stay macros,
/// for `#if`.
fn enums(text: &str) -> String {
    let mut written = String::new();
    let mut open = None;
    for block in text.trim_end().split("\n\n") {
        let (before, last) = block.rsplit_once('\n').unwrap_or(("", block));
        let constant = last.strip_prefix("#define RAFT_").filter(|constant| !constant.starts_with("VERSION_"));
        let family = constant.map(|constant| if constant.starts_with("OK ") { "ERR" } else { family_of(constant) });
        if open.is_some() && open != family {
            written.push_str("};\n\n");
        }
        if let (Some(constant), Some((name, value))) = (family, constant.and_then(|constant| constant.split_once(' ')))
        {
            if open != family {
                written.push_str("enum {\n");
            }
            written.push_str(&comment::block("    ", &comment::paragraphs(before.lines())));
            written.push_str(&format!("    RAFT_{name} = {value},\n"));
            open = Some(constant);
        } else {
            written.push_str(&format!("{block}\n\n"));
            open = None;
        }
    }
    written.push_str(if open.is_some() { "};\n" } else { "" });
    format!("{}\n", written.trim_end())
}

/// The first word of a constant's name, such as ROLE.
fn family_of(constant: &str) -> &str {
    constant.split(['_', ' ']).next().unwrap_or(constant)
}

/// The text as people would write it: a comment of one line on one line, and a type always by its name alone, as a type
/// of another section is.
fn tidy(text: &str) -> String {
    let lines: Vec<&str> = text.trim_matches('\n').lines().map(str::trim_end).collect();
    let mut tidy = String::new();
    let mut at = 0;
    let mut moved_columns = 0;
    while at < lines.len() {
        let line = lines[at];
        let indent = &line[..line.len() - line.trim_start().len()];
        let is_single = line.trim_start() == "/**" && lines.get(at + 2).is_some_and(|end| end.trim_start() == "*/");
        if is_single && lines[at + 1].len() + 5 <= WIDTH_COLUMNS {
            let comment = lines[at + 1].trim_start().trim_start_matches('*').trim_start();
            tidy.push_str(&format!("{indent}/** {comment} */\n"));
            at += 3;
            continue;
        }
        if line.starts_with("typedef") {
            tidy.push_str(&format!("{line}\n"));
        } else {
            // Further arguments stand below the first, which moves with what is taken out before it.
            let line = line.get(moved_columns.min(indent.len())..).unwrap_or(line);
            let plain = line.replace("struct raft_", "raft_");
            moved_columns = match line.ends_with(',') {
                true if plain.contains('(') => line.find('(').unwrap_or(0) - plain.find('(').unwrap_or(0),
                true => moved_columns,
                false => 0,
            };
            tidy.push_str(&format!("{plain}\n"));
        }
        at += 1;
    }
    tidy
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_committed_files_are_up_to_date() {
        let stale = stale(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")).unwrap();
        assert_eq!(stale.iter().map(|(path, _)| path).collect::<Vec<_>>(), [] as [&String; 0], "run `make header`");
    }

    #[test]
    fn a_comment_of_one_line_is_on_one_line() {
        assert_eq!(
            tidy("/**\n * One.\n */\nstruct raft_a *raft_b(int a,\n                      int b);\n"),
            concat!("/** One. */\nraft_a *raft_b(int a,\n", "               int b);\n")
        );
    }

    #[test]
    fn a_family_of_constants_is_an_enum() {
        let text = "#define RAFT_VERSION_A 1\n\n/** Good. */\n#define RAFT_OK 0\n\n#define RAFT_ERR_A -1\n\nint raft_a(void);\n";
        let written = "#define RAFT_VERSION_A 1\n\nenum {\n    /** Good. */\n    RAFT_OK = 0,\n    RAFT_ERR_A = -1,\n};\n\nint raft_a(void);\n";
        assert_eq!(enums(text), written);
    }

    #[test]
    fn no_line_is_too_long() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let header = header(&root).unwrap();
        assert_eq!(header.lines().find(|line| line.len() > WIDTH_COLUMNS), None);
    }
}
