//! Every rule fails on a small planted violation, and passes on similar correct code.

use super::rules::*;
use super::source::Source;
use super::types::{FILES_MAX, METHODS_MAX, violations};

fn sources(files: &[(&str, &str)]) -> Vec<Source> {
    let read = |&(path, text): &(&str, &str)| Source::new(path, text);
    files.iter().map(read).collect()
}

#[test]
fn an_arrow_that_points_up_is_found() {
    let core = |clock, object| {
        let root = ("core/lib.rs", "pub use object::Row;");
        let rooms = [("core/clock/mod.rs", clock), ("core/object/mod.rs", object)];
        arrows(&sources(&[root, rooms[0], rooms[1]]))
    };
    assert_eq!(core("", "use crate::clock::Dot;"), [""; 0]);
    let up = "`core::clock` must not use `core::object`";
    assert!(core("fn f() { crate::object::open() }", "")[0].contains(up));
    let around_the_back = core("use super::Row;", "");
    assert!(around_the_back[0].contains(up));
}

const WORKSPACE: &str = "default-members = [\"src/gossip\"]\nunsafe_code = \"forbid\"";
const MANIFEST: &str = "\n[dependencies]\nbytes\n[dev-dependencies]\n[lints]\nworkspace = true";

#[test]
fn membership_does_not_know_that_there_is_storage() {
    let nosy = MANIFEST.replace("bytes", "netdb-store");
    assert_eq!(lax_manifest("gossip", &nosy, WORKSPACE).len(), 1);
}

#[test]
fn an_unknown_room_is_found() {
    let wrong = arrows(&sources(&[("util/mod.rs", "")]));
    assert!(wrong[0].contains("is `util` pure?"), "{wrong:?}");
}

#[test]
fn a_log_with_another_target_is_found() {
    let log = "use tracing::warn;";
    assert_eq!(stray_logs(&sources(&[("server/lib.rs", log)])).len(), 1);
    assert_eq!(stray_logs(&sources(&[("cli/mod.rs", log)])), [""; 0]);
}

#[test]
fn only_files_of_one_folder_may_import_each_other() {
    let found = |path, back| {
        let root = ("store/mod.rs", "mod a; mod b; pub use a::A; pub use b::B;");
        mutual_imports(&sources(&[
            root,
            ("store/a.rs", "use super::B;"),
            (path, back),
        ]))
        .len()
    };
    assert_eq!(found("store/b.rs", "use super::A;"), 0);
    assert_eq!(found("store/b/mod.rs", ""), 0);
    assert_eq!(found("store/b/mod.rs", "use super::A;"), 1);
    assert_eq!(found("store/b/mod.rs", "fn f(_: crate::store::a::A) {}"), 1);
}

#[test]
fn a_circle_of_folders_is_found() {
    let found = |last, tangled: &[&str]| {
        let files = sources(&[
            ("store/lib.rs", ""),
            ("store/a/mod.rs", ""),
            ("store/a/inner/mod.rs", "use crate::b::B;"),
            ("store/b/mod.rs", "use crate::c::C;"),
            ("store/c/mod.rs", ""),
            ("store/c/last.rs", last),
        ]);
        circles(&files, tangled)
    };
    assert_eq!(found("use super::C;", &[]), [""; 0]);
    assert_eq!(found("use crate::b::B;", &[]).len(), 2);
    assert_eq!(found("use crate::a::A;", &[]).len(), 3);
    assert_eq!(found("use crate::a::A;", &["store"]), [""; 0]);
    assert!(found("", &["store"])[0].contains("remove it"));
}

#[test]
fn a_type_with_too_many_methods_is_found() {
    let found = |count| {
        let methods = "fn f(&self, _: impl Fn() -> u8) { fn nested() {} }".repeat(count);
        let inherent = format!("impl<T: Into<u8>> Big<T> where T: Copy {{ {methods} }}");
        let other = "impl Big { const fn new() {} } impl Drop for Big { fn drop(&mut self) {} }";
        violations(&sources(&[("lua/a.rs", &inherent), ("lua/b.rs", other)]))
    };
    assert_eq!(found(METHODS_MAX - 1), [""; 0]);
    assert!(found(METHODS_MAX)[0].contains("lua::Big has 81 methods"));
}

#[test]
fn a_type_in_too_many_files_is_found() {
    let found = |count| {
        let file = |n| Source::new(&format!("lua/f{n}.rs"), "impl Wide { fn f() {} }");
        violations(&(0..count).map(file).collect::<Vec<_>>())
    };
    assert_eq!(found(FILES_MAX), [""; 0]);
    assert!(found(FILES_MAX + 1)[0].contains("in 11 files"));
}

#[test]
fn methods_in_another_folder_are_found() {
    let found = |path| {
        let methods = (path, "impl super::Far { fn f() {} }");
        violations(&sources(&[("lua/a/mod.rs", "enum Far {}"), methods]))
    };
    assert_eq!(found("lua/a/more.rs"), [""; 0]);
    for path in ["lua/b.rs", "lua/b/mod.rs", "lua/a/inner/mod.rs"] {
        assert!(found(path)[0].contains("several folders"), "{path}");
    }
}

#[test]
fn only_plain_data_shows_its_fields() {
    let found = |text| violations(&sources(&[("lua/a.rs", text)])).len();
    for planted in [
        "struct S { pub a: u8, b: u8 }",
        "struct S { pub a: u8, #[doc(hidden)] pub(crate) b: u8 }",
        "struct S(pub(super) A, Map<A, B>);",
        "#[derive(Serialize)] struct S { pub a: u8, b: u8 }",
        "struct S { pub(crate) a: Arc<Mutex<A>> }",
        "struct S { pub(super) a: A, pub(super) b: AtomicU64 }",
        "struct S { pub a: A } impl S { fn f<'a, T>(&'a mut self) {} }",
        "struct S { pub a: A } impl Machine for S { fn f(&mut self) {} }",
        "#[derive(Serialize)] struct Other; struct S(pub RefCell<A>);",
    ] {
        assert_eq!(found(planted), 1, "{planted}");
    }
    for fine in [
        "struct Owner { a: Mutex<A>, b: B } impl Owner { fn f(&mut self) {} }",
        "struct Report { pub a: Map<A, B>, pub b: fn() -> B } impl Report { fn f(mut self) {} }",
        "struct Parameters<'a> { pub(crate) a: &'a Mutex<A>, pub(crate) b: (A, B), }",
        "struct Counters { pub a: AtomicU64, pub b: [AtomicU64; KINDS] }",
        "struct Counters { pub a: u64 } impl Counters { fn add(&mut self) {} }",
        "#[derive(Serialize)] pub struct Message(pub A); impl Message { fn f(&mut self) {} }",
    ] {
        assert_eq!(found(fine), 0, "{fine}");
    }
}

#[test]
fn only_the_adapters_are_exempt() {
    let found = |path, name: &str| {
        let text = format!("struct {name} {{ pub a: A, b: B }}");
        violations(&sources(&[(path, &text)])).len()
    };
    assert_eq!(found("embed/a.rs", "Adapter"), 0);
    assert_eq!(found("store/a.rs", "Partition"), 1);
}

#[test]
fn io_clocks_and_chance_in_a_pure_room_are_found() {
    for planted in [
        "use tokio::sync::mpsc;",
        "use std::net::{SocketAddr, UdpSocket};",
        "fn f() { std::fs::read(p) }",
        "use std::{fs, fmt};",
        "use std::time::Instant;",
        "use std::time::{self, SystemTime};",
        "fn f() { rand::rng() }",
        "fn f() { SmallRng::from_os_rng() }",
        "use std::collections::HashMap;",
        "fn f() { std::thread::sleep(d) }",
        "fn f() { tracing::info!(x) }",
        "fn f() { println!(x) }",
    ] {
        let wrong = impurities(&sources(&[("node/mod.rs", planted)]));
        assert_eq!(wrong.len(), 1, "{planted}: {wrong:?}");
        let edge = impurities(&sources(&[("runtime/mod.rs", planted)]));
        assert_eq!(edge, [""; 0], "{planted} is what the edge is for");
    }
    for fine in [
        "use std::net::SocketAddr;",
        "use std::time::Duration;",
        "use crate::machine::Instant;",
        "use std::collections::BTreeMap;",
        "// std::fs::read\nconst S: &str = \"tokio\";",
        "#[cfg(test)]\nmod tests { use std::time::Instant; }",
    ] {
        assert_eq!(
            impurities(&sources(&[("node/mod.rs", fine)])),
            [""; 0],
            "{fine}"
        );
    }
}

#[test]
fn only_the_durable_engine_touches_the_disk() {
    let planted = "use std::fs::File;";
    assert_eq!(
        impurities(&sources(&[("store/engine/memory.rs", planted)])).len(),
        1
    );
    assert_eq!(impurities(&sources(&[("disk/lib.rs", planted)])), [""; 0]);
    let clock = "fn f() { Instant::now() }";
    assert_eq!(impurities(&sources(&[("disk/lib.rs", clock)])).len(), 1);
}

#[test]
fn a_second_codec_is_found() {
    let planted = "fn f() { bincode::serde::encode_to_vec(x, c) }";
    for path in ["node/mod.rs", "store/codec.rs"] {
        assert_eq!(stray_codecs(&sources(&[(path, planted)])).len(), 1);
    }
    assert_eq!(
        stray_codecs(&sources(&[("core/codec.rs", planted)])),
        [""; 0]
    );
}

#[test]
fn long_files_and_functions_are_found() {
    let body = "    a();\n".repeat(FUNCTION_LINES_MAX - 1);
    let long = format!("fn f() {{\n{body}}}\n");
    assert_eq!(lengths(&sources(&[("node/mod.rs", &long)])).len(), 1);
    let in_tests = format!("#[cfg(test)]\nmod tests {{\n{long}}}\n");
    assert_eq!(lengths(&sources(&[("node/mod.rs", &in_tests)])), [""; 0]);

    let lines = "const A: u8 = 0;\n".repeat(FILE_LINES_MAX + 1);
    assert_eq!(lengths(&sources(&[("node/mod.rs", &lines)])).len(), 1);
}

#[test]
fn a_lax_root_is_found() {
    assert_eq!(lax_manifest("gossip", MANIFEST, WORKSPACE), [""; 0]);
    assert_eq!(lax_manifest("untested", MANIFEST, WORKSPACE).len(), 1);
    for lax in [
        MANIFEST.replace("[lints]", ""),
        MANIFEST.replace("bytes", "features = [\"testing\"]"),
    ] {
        assert_eq!(lax_manifest("gossip", &lax, WORKSPACE).len(), 1);
    }
}

#[test]
fn a_stray_entry_is_found() {
    let stray = stray_entries(&["src", ".ci", "target", "notes.md"], &["target"]);
    assert_eq!(stray, ["notes.md"]);
}

#[test]
fn two_types_of_one_name_are_found() {
    let found = |other| ambiguous_types(&sources(&[("store/a.rs", "struct Row;"), other]));
    assert_eq!(found(("store/b.rs", "enum Rows { Row }")), [""; 0]);
    assert_eq!(found(("disk/b.rs", "enum Row {}")), [""; 0]);
    assert!(found(("store/b/mod.rs", "enum Row {}"))[0].contains("`Row`"));
}
