//! Parses the C declarations into constants, structs and field offsets, from which the bindings' types are generated.
//!
//! Some phrases in a field's doc comment determine its type in other languages:
//!
//! - `1 if ` marks a `uint32_t` as a boolean.
//! - A family name such as `RAFT_ROLE_...` marks an enum, and `; otherwise 0` or `; 0 ` makes that enum optional.
//! - `raft_command.log_time` marks a log time.

use crate::comment::paragraphs;

/// A family of constants that forms one enum in the C headers.
#[derive(PartialEq, Eq)]
pub(crate) struct Family {
    /// The first word of its constants, such as `ROLE`.
    pub(crate) prefix: &'static str,
    /// Its name in other languages, such as `member_role`.
    pub(crate) name: &'static str,
    pub(crate) comment: &'static str,
}

/// The enums that become types in other languages. Field comments refer to them in the form `RAFT_ROLE_...`
pub(crate) const FAMILIES: [Family; 12] = [
    Family { prefix: "ERR", name: "status", comment: "The reason a request or call failed." },
    Family { prefix: "OUTCOME", name: "outcome", comment: "Whether a request was applied." },
    Family { prefix: "ROLE", name: "role", comment: "A server's current role in a group." },
    Family { prefix: "HEALTH", name: "member_health", comment: "The health of one member of a group." },
    Family { prefix: "MEMBER", name: "member_role", comment: "Whether a member is a voter or a learner." },
    Family { prefix: "PHASE", name: "phase", comment: "The phase of a membership change." },
    Family { prefix: "EVENT", name: "event_kind", comment: "The type of an event." },
    Family { prefix: "CHECK", name: "check_result", comment: "The result of a consistency check." },
    Family { prefix: "DIGEST", name: "digest_answer", comment: "A replica's response to a consistency check." },
    Family { prefix: "DISK", name: "disk", comment: "How the log is written." },
    Family { prefix: "PLACEMENT", name: "placement", comment: "The state of a group on one server." },
    Family { prefix: "DIFFERENCE", name: "difference", comment: "The kind of difference between replicas." },
];

/// The enums exposed by the Go, Java and Node.js bindings.
pub(crate) const ENUMS: [&str; 8] = ["ERR", "OUTCOME", "ROLE", "HEALTH", "MEMBER", "PHASE", "EVENT", "CHECK"];

/// The structs exposed by those bindings, as (C name, binding name).
pub(crate) const RECORDS: [(&str, &str); 4] =
    [("member", "Member"), ("event", "Event"), ("group_info", "GroupStatus"), ("item", "Item")];

/// High-volume structs, which Java and JavaScript access in place instead of converting them.
pub(crate) const IN_PLACE: [&str; 2] = ["work_item", "work_result"];

/// A constant, such as `LEADER` for `RAFT_ROLE_LEADER`.
pub(crate) struct Constant {
    pub(crate) family: String,
    pub(crate) name: String,
    pub(crate) value: i64,
    pub(crate) comment: Vec<String>,
}

/// A struct, such as `group_info` for `raft_group_info`.
pub(crate) struct Record {
    pub(crate) name: String,
    pub(crate) comment: Vec<String>,
    pub(crate) fields: Vec<Field>,
    pub(crate) bytes: usize,
}

pub(crate) struct Field {
    pub(crate) name: String,
    pub(crate) kind: Kind,
    pub(crate) offset: usize,
    pub(crate) comment: Vec<String>,
}

/// How a field is represented in other languages.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// An integer of this many bytes.
    Number(usize),
    /// A signed 32-bit integer.
    Signed,
    /// A log time in nanoseconds, which exceeds the precision of a double.
    LogTime,
    Milliseconds,
    /// 0 or 1.
    Flag,
    Constant(&'static Family),
    /// A string stored inline.
    Text,
    /// A pointer to a string.
    TextPointer,
    /// A pointer to bytes, whose length is in the next field.
    BytesPointer,
    /// An inline byte array of this length.
    Bytes(usize),
    /// Not exposed in other languages: `size`, reserved fields, lengths and other pointers.
    Hidden,
}

impl Family {
    /// Returns the suffix of the family's `RAFT_ENUM_` constant.
    pub(crate) fn enum_name(&self) -> &'static str {
        if self.prefix == "ERR" { "STATUS" } else { self.prefix }
    }
}

pub(crate) struct Description {
    pub(crate) constants: Vec<Constant>,
    pub(crate) records: Vec<Record>,
}

impl Description {
    /// Parses declarations in the format that this generator emits.
    pub(crate) fn read(header: &str) -> Self {
        let mut found = Self { constants: Vec::new(), records: Vec::new() };
        let (mut comment, mut declaration) = (Vec::new(), String::new());
        let mut open: Option<Record> = None;

        for line in header.lines() {
            let text = line.trim();
            if text.starts_with("/*") || text.starts_with('*') {
                if text.starts_with("/*") {
                    comment.clear();
                }
                comment.push(text);
            } else if let Some((name, value)) = text.strip_prefix("RAFT_").and_then(|text| text.split_once(" = ")) {
                let value = value.trim_end_matches(',').parse().expect("a number");
                let (family, name) = if name == "OK" { ("ERR", name) } else { name.split_once('_').expect("a family") };
                let comment = paragraphs(comment.drain(..));
                found.constants.push(Constant { family: family.into(), name: name.into(), value, comment });
            } else if let Some(name) =
                text.strip_prefix("typedef struct raft_").and_then(|rest| rest.strip_suffix(" {"))
            {
                let comment = paragraphs(comment.drain(..));
                open = Some(Record { name: name.into(), comment, fields: Vec::new(), bytes: 0 });
            } else if text.starts_with('}') {
                found.records.extend(open.take().map(Record::closed));
            } else if let Some(record) = &mut open {
                declaration.push_str(text);
                if text.ends_with(';') {
                    record.add(&std::mem::take(&mut declaration), paragraphs(comment.drain(..)), &found.constants);
                }
            }
        }
        found
    }

    /// The constants of a family, without `RAFT_OK` and `RAFT_DIGEST_BYTES`, which are not variants in other languages.
    pub(crate) fn constants_of<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a Constant> {
        self.constants
            .iter()
            .filter(move |constant| constant.family == prefix && !matches!(&*constant.name, "OK" | "BYTES"))
    }

    pub(crate) fn record(&self, name: &str) -> &Record {
        self.records.iter().find(|record| record.name == name).expect("a struct of raft.h")
    }
}

impl Record {
    /// Appends a field at the offset that a compiler for 64-bit Linux would use.
    fn add(&mut self, declaration: &str, comment: Vec<String>, constants: &[Constant]) {
        let text = comment.join(" ");
        let declaration = declaration.trim_end_matches(';');
        let (before, after) = match declaration.split_once("(*") {
            Some((_, function)) => ("*", function.split(')').next().unwrap_or(function)),
            None => declaration.rsplit_once(' ').expect("a type and a name"),
        };
        let (name, count) =
            after.split_once('[').map_or((after, None), |(name, count)| (name, count.strip_suffix(']')));
        let of_constant =
            |name: &str| constants.iter().find(|known| format!("RAFT_{}_{}", known.family, known.name) == *name);
        let count =
            count.map(|count| count.parse().unwrap_or_else(|_| of_constant(count).expect("a length").value as usize));

        let is_pointer = before == "*" || name.starts_with('*');
        let bytes = match before {
            _ if is_pointer => 8,
            "char" | "uint8_t" => 1,
            "int32_t" | "uint32_t" => 4,
            "size_t" | "int64_t" | "uint64_t" => 8,
            other => panic!("{other} {name}: the size of this type is unknown"),
        };

        let name = name.trim_start_matches('*');
        let family = FAMILIES.iter().find(|family| text.contains(&format!("RAFT_{}_...", family.prefix)));
        let kind = match before {
            _ if name == "size" || name.starts_with("reserved") || name.ends_with("_length") => Kind::Hidden,
            "const char" if is_pointer => Kind::TextPointer,
            "const uint8_t" if is_pointer => Kind::BytesPointer,
            "char" if count.is_some() => Kind::Text,
            "uint8_t" => count.map_or(Kind::Hidden, Kind::Bytes),
            _ if is_pointer || count.is_some() => Kind::Hidden,
            "uint32_t" if text.contains("1 if ") => Kind::Flag,
            "int32_t" | "uint32_t" if family.is_some() => family.map_or(Kind::Hidden, Kind::Constant),
            "int32_t" => Kind::Signed,
            _ if name.ends_with("_ms") => Kind::Milliseconds,
            _ if name == "log_time" || text.contains("raft_command.log_time") => Kind::LogTime,
            _ => Kind::Number(bytes),
        };

        let offset = self.bytes.next_multiple_of(bytes);
        self.bytes = offset + bytes * count.unwrap_or(1);
        self.fields.push(Field { name: name.into(), kind, offset, comment });
    }

    fn closed(mut self) -> Self {
        self.bytes = self.bytes.next_multiple_of(8);
        self
    }

    /// Returns the fields that are exposed in other languages.
    pub(crate) fn shown(&self) -> impl Iterator<Item = &Field> {
        self.fields.iter().filter(|field| field.kind != Kind::Hidden)
    }
}

impl Field {
    /// Whether an enum field is optional, with 0 meaning absent.
    pub(crate) fn is_optional(&self) -> bool {
        self.comment.iter().any(|text| text.contains("; otherwise 0") || text.contains("; 0 "))
    }

    /// Returns the comment, with `missing` replacing 0 as the absent value of an enum field.
    pub(crate) fn comment(&self, missing: &str) -> Vec<String> {
        let zeros = [("; otherwise 0", format!("; otherwise {missing}")), ("; 0 ", format!("; {missing} "))];
        let is_constant = matches!(self.kind, Kind::Constant(_));
        let replace = |text: &String| zeros.iter().fold(text.clone(), |text, (zero, word)| text.replace(zero, word));
        self.comment.iter().map(|text| if is_constant { replace(text) } else { text.clone() }).collect()
    }
}

/// Converts `LAST_INDEX`, `last_index` or `last-index` to `LastIndex`.
pub(crate) fn pascal(name: &str) -> String {
    let words = name.split(['_', '-']).filter(|word| !word.is_empty());
    words.map(|word| word[..1].to_uppercase() + &word[1..].to_lowercase()).collect()
}

/// Like [`pascal`], but returns `lastIndex`.
pub(crate) fn camel(name: &str) -> String {
    let name = pascal(name);
    name[..1].to_lowercase() + &name[1..]
}

/// Phrases that apply only to C, and their replacements in other languages.
const ONLY_IN_C: [(&str, &str); 6] = [
    ("; use 0 or RAFT_MEMBER_VOTER when bootstrapping", ""),
    (" Zero-initialize it before setting fields.", ""),
    (" NULL if empty.", ""),
    ("; never NULL. Valid until the callback returns", ""),
    (": 1 if ", ": whether "),
    ("1 if ", "Whether "),
];

/// Translates a comment for another language. `constant` formats a constant, and `function` formats a function name
/// without its prefix. References to enum families are dropped because the field's type already conveys them.
pub(crate) fn translated(
    comment: &[String],
    constant: impl Fn(&str, &str) -> String,
    function: impl Fn(&str) -> String,
) -> Vec<String> {
    let word = |word: &str| {
        let name = word.trim_matches(|mark: char| !mark.is_alphanumeric());
        let (before, rest) = word.split_once(name).unwrap_or_default();
        if let Some((family, name)) = name.strip_prefix("RAFT_").and_then(|name| name.split_once('_')) {
            return format!("{before}{}{rest}", constant(family, name));
        }
        let Some(name) = name.strip_prefix("raft_") else { return word.to_owned() };
        let last = ["group_", "server_", "directory_"].iter().find_map(|noun| name.strip_prefix(noun)).unwrap_or(name);
        format!("{before}{}{rest}", function(last.rsplit('.').next().unwrap_or(last)))
    };

    let plain = |paragraph: &String| {
        let mut text = paragraph.clone();
        for family in &FAMILIES {
            let name = format!("RAFT_{}_...", family.prefix);
            for mark in [", ", ": "] {
                text = text.replace(&format!("{mark}{name}"), "");
            }
            text = text.replace(&name, family.comment);
        }
        if text.contains("1 if ") {
            text = text.replacen("; otherwise 0", "", 1);
        }
        for (in_c, elsewhere) in ONLY_IN_C {
            text = text.replace(in_c, elsewhere);
        }
        if !text.ends_with(['.', ':']) {
            text.push('.');
        }
        let text: Vec<_> = text.split(' ').map(word).collect();
        text.join(" ")
    };

    comment.iter().map(plain).collect()
}
