//! Which file of a crate uses a name of which other one.
//!
//! Reads paths as the compiler does, as far as our code needs it: `use` with its braces, renames and globs, paths inside
//! functions and macros, and names that a module hands on from another one. Tests do not count.

use proc_macro2::{Delimiter, TokenStream, TokenTree};
use quote::ToTokens;
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
};
use syn::{Attribute, Item, ItemFn, ItemImpl, UseTree};

/// The text of each file by its module: `""` is the root, `door::lock` is `door/lock.rs`.
pub(crate) type Sources = BTreeMap<String, String>;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Import {
    pub(crate) from: String,
    pub(crate) to: String,
    pub(crate) name: String,
}

/// All files below a folder that has a `lib.rs`.
pub(crate) fn read(folder: &Path) -> Sources {
    let mut sources = Sources::new();
    let mut left = vec![(folder.to_owned(), String::new())];
    while let Some((folder, module)) = left.pop() {
        for entry in fs::read_dir(&folder).unwrap() {
            let path = entry.unwrap().path();
            let stem = path.file_stem().unwrap().to_str().unwrap();
            let module = if module.is_empty() { stem.to_owned() } else { format!("{module}::{stem}") };
            if path.is_dir() {
                left.push((path, module));
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                let module = if module == "lib" { String::new() } else { module };
                sources.insert(module, fs::read_to_string(&path).unwrap());
            }
        }
    }
    sources
}

#[derive(Default)]
struct Module {
    /// The whole path of each imported name.
    names: BTreeMap<String, Vec<String>>,
    globs: Vec<Vec<String>>,
    paths: BTreeSet<Vec<String>>,
}

pub(crate) fn imports(sources: &Sources) -> BTreeSet<Import> {
    let modules: BTreeMap<&str, Module> = sources
        .iter()
        .map(|(name, text)| {
            let file = syn::parse_file(text).unwrap_or_else(|error| panic!("{name}: {error}"));
            let mut module = Module::default();
            read_items(&file.items, &split(name), &mut module);
            (name.as_str(), module)
        })
        .collect();
    // Files that only tests declare are not reached from the root.
    let mut shipped = BTreeSet::new();
    reach_shipped("", sources, &mut shipped);

    let mut imports = BTreeSet::new();
    for from in &shipped {
        for path in &modules[from.as_str()].paths {
            if let Some((to, name)) = owner(&split(from), path, &modules, 0)
                && to != *from
            {
                imports.insert(Import { from: from.clone(), to, name });
            }
        }
    }
    imports
}

fn reach_shipped(module: &str, sources: &Sources, shipped: &mut BTreeSet<String>) {
    let Some(text) = sources.get(module) else { return };
    shipped.insert(module.to_owned());
    for item in syn::parse_file(text).unwrap().items {
        if let Item::Mod(child) = item
            && child.content.is_none()
            && !is_test(&child.attrs)
        {
            let name = join(&split(module), &child.ident.to_string());
            reach_shipped(&name, sources, shipped);
        }
    }
}

fn split(module: &str) -> Vec<String> {
    module.split("::").filter(|part| !part.is_empty()).map(str::to_owned).collect()
}

fn join(module: &[String], name: &str) -> String {
    module.iter().map(String::as_str).chain([name]).collect::<Vec<_>>().join("::")
}

fn is_test(attributes: &[Attribute]) -> bool {
    attributes.iter().any(|attribute| {
        attribute.path().is_ident("cfg") && attribute.to_token_stream().to_string().contains("test")
    })
}

/// `here`: the module that `self` means.
fn read_items(items: &[Item], here: &[String], module: &mut Module) {
    for item in items {
        if let Item::Use(item) = item {
            if !is_test(&item.attrs) {
                read_use(&item.tree, Vec::new(), here, module);
            }
        } else if let Item::Mod(item) = item {
            if let Some((_, items)) = item.content.as_ref().filter(|_| !is_test(&item.attrs)) {
                let mut inner = here.to_vec();
                inner.push(item.ident.to_string());
                read_items(items, &inner, module);
            }
        } else if !matches!(item, Item::Fn(ItemFn { attrs, .. }) | Item::Impl(ItemImpl { attrs, .. }) if is_test(attrs))
        {
            read_tokens(item.to_token_stream(), here, module);
        }
    }
}

fn read_use(tree: &UseTree, mut before: Vec<String>, here: &[String], module: &mut Module) {
    match tree {
        UseTree::Path(path) => {
            before.push(path.ident.to_string());
            read_use(&path.tree, before, here, module);
        }
        UseTree::Group(group) => {
            for tree in &group.items {
                read_use(tree, before.clone(), here, module);
            }
        }
        UseTree::Name(name) => {
            let name = name.ident.to_string();
            let alias = if name == "self" { before.last().unwrap().clone() } else { name.clone() };
            import(before, name, alias, here, module);
        }
        UseTree::Rename(rename) => {
            import(before, rename.ident.to_string(), rename.rename.to_string(), here, module);
        }
        UseTree::Glob(_) => module.globs.push(absolute(before, here)),
    }
}

fn import(mut path: Vec<String>, name: String, alias: String, here: &[String], module: &mut Module) {
    if name != "self" {
        path.push(name);
    }
    let path = absolute(path, here);
    module.paths.insert(path.clone());
    module.names.insert(alias, path);
}

/// A path from the root begins with `crate`; others are left as they are.
fn absolute(path: Vec<String>, here: &[String]) -> Vec<String> {
    let mut base = here.to_vec();
    let mut parts = path.into_iter().peekable();
    match parts.peek().map(String::as_str) {
        Some("crate") => return parts.collect(),
        Some("self") => drop(parts.next()),
        Some("super") => {
            while parts.next_if(|part| part == "super").is_some() {
                base.pop();
            }
        }
        _ => return parts.collect(),
    }
    ["crate".to_owned()].into_iter().chain(base).chain(parts).collect()
}

/// All `a::b::c` in code, macros included.
fn read_tokens(tokens: TokenStream, here: &[String], module: &mut Module) {
    let mut path: Vec<String> = Vec::new();
    let mut colons = 0;
    let mut flush = |path: &mut Vec<String>| {
        if !path.is_empty() {
            module.paths.insert(absolute(std::mem::take(path), here));
        }
    };
    let mut groups = Vec::new();
    for token in tokens {
        match token {
            TokenTree::Ident(ident) => {
                if colons != 2 {
                    flush(&mut path);
                }
                path.push(ident.to_string());
                colons = 0;
            }
            TokenTree::Punct(punct) if punct.as_char() == ':' => colons += 1,
            TokenTree::Group(group) if colons == 2 && group.delimiter() == Delimiter::Brace => {
                // `use` within a function.
                let text = format!("use {}::{group};", path.join("::"));
                groups.push(Err(text));
                path.clear();
                colons = 0;
            }
            TokenTree::Group(group) => {
                flush(&mut path);
                colons = 0;
                groups.push(Ok(group.stream()));
            }
            TokenTree::Punct(_) | TokenTree::Literal(_) => {
                flush(&mut path);
                colons = 0;
            }
        }
    }
    flush(&mut path);
    for group in groups {
        match group {
            Ok(stream) => read_tokens(stream, here, module),
            Err(text) => {
                if let Ok(Item::Use(item)) = syn::parse_str(&text) {
                    read_use(&item.tree, Vec::new(), here, module);
                }
            }
        }
    }
}

/// The file that has what a path names, and the name there. `None`: another crate's, a module itself, or a local name.
fn owner(
    from: &[String],
    path: &[String],
    modules: &BTreeMap<&str, Module>,
    depth: usize,
) -> Option<(String, String)> {
    if depth > 16 {
        return None;
    }
    let (first, rest) = path.split_first()?;
    if first != "crate" {
        // A child of this module, or a name that was imported.
        let child = join(from, first);
        if modules.contains_key(child.as_str()) {
            let path: Vec<String> = ["crate".to_owned()]
                .into_iter()
                .chain(from.iter().cloned())
                .chain(path.iter().cloned())
                .collect();
            return owner(from, &path, modules, depth + 1);
        }
        let here = &modules[from.join("::").as_str()];
        if let Some(known) =
            here.names.get(first).filter(|known| known.first().is_some_and(|root| root == "crate"))
        {
            let path: Vec<String> = known.iter().chain(rest).cloned().collect();
            return owner(from, &path, modules, depth + 1);
        }
        return here.globs.iter().find_map(|glob| {
            let path: Vec<String> = glob.iter().chain(path).cloned().collect();
            let (file, name) = owner(from, &path, modules, depth + 1)?;
            defines(&file, first, modules).then_some((file, name))
        });
    }
    let mut module = Vec::new();
    for (at, part) in rest.iter().enumerate() {
        if modules.contains_key(join(&module, part).as_str()) {
            module.push(part.clone());
            continue;
        }
        let here = &modules[module.join("::").as_str()];
        if let Some(known) = here.names.get(part) {
            let path: Vec<String> = known.iter().chain(&rest[at + 1..]).cloned().collect();
            return owner(&module, &path, modules, depth + 1);
        }
        return Some((module.join("::"), part.clone()));
    }
    None
}

/// Whether a file has an item of a name: only that a glob brings in.
fn defines(module: &str, name: &str, modules: &BTreeMap<&str, Module>) -> bool {
    modules[module].paths.contains(&vec![name.to_owned()])
}
