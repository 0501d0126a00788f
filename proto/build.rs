//! Compiles `proto/*.proto` with a compiler written in Rust, so that no `protoc` has to be installed, and lists the methods
//! of administration, which are also served as JSON.

use heck::ToSnakeCase;
use prost_types::FileDescriptorSet;
use std::{env, error::Error, fmt::Write, fs, path::PathBuf};

const ADMIN: &str = "ashlar.admin.v1";

fn main() -> Result<(), Box<dyn Error>> {
    let mut files: Vec<PathBuf> =
        fs::read_dir("proto")?.map(|entry| entry.map(|entry| entry.path())).collect::<Result<_, _>>()?;
    files.retain(|path| path.extension().is_some_and(|extension| extension == "proto"));
    files.sort();
    println!("cargo:rerun-if-changed=proto");
    let descriptors = protox::compile(&files, ["proto"])?;
    let calls = PathBuf::from(env::var("OUT_DIR")?).join("admin_calls.rs");
    fs::write(calls, admin_calls(&descriptors)?)?;
    tonic_prost_build::configure()
        .bytes(".")
        // What the command line prints with `--json`, and what `POST /-/admin/METHOD` takes and gives.
        .type_attribute(
            ".ashlar.admin.v1",
            "#[derive(serde::Serialize, serde::Deserialize)]\n#[serde(default)]",
        )
        .compile_fds(descriptors)?;
    Ok(())
}

/// For each method: its request as a `Call`, its name in `METHODS`, and an arm of `answer_json`. For each service:
/// the implementation for a trait object, which `server` serves.
fn admin_calls(descriptors: &FileDescriptorSet) -> Result<String, Box<dyn Error>> {
    let (mut impls, mut names, mut arms) = (String::new(), String::new(), String::new());
    let files = descriptors.file.iter().filter(|file| file.package() == ADMIN);
    for service in files.flat_map(|file| &file.service) {
        let trait_name = service.name();
        let module = trait_name.to_snake_case();
        let mut forwards = String::new();
        for method in &service.method {
            let message = |name: &str| name.rsplit('.').next().unwrap_or_default().to_owned();
            let (request, reply) = (message(method.input_type()), message(method.output_type()));
            let (name, function) = (method.name(), method.name().to_snake_case());
            writeln!(impls, "call!({request}, {reply}, \"{name}\", \"/{ADMIN}.{trait_name}/{name}\");")?;
            writeln!(names, "    \"{name}\",")?;
            writeln!(
                arms,
                "        \"{name}\" => crate::json::answer(document, |request| {module}.{function}(request)).await,"
            )?;
            writeln!(
                forwards,
                "    async fn {function}(&self, request: tonic::Request<{request}>) \
                 -> Result<tonic::Response<{reply}>, tonic::Status> {{ (**self).{function}(request).await }}"
            )?;
        }
        let path = format!("{module}_server::{trait_name}");
        writeln!(impls, "#[tonic::async_trait]\nimpl {path} for Box<dyn {path}> {{\n{forwards}}}")?;
    }
    Ok(format!(
        "{impls}\n/// All methods, of both services.\npub const METHODS: &[&str] = &[\n{names}];\n\n\
         /// Answers a method by its name, with JSON for JSON. `None`: there is no such method.\n\
         pub fn answer_json<'a>(\n    admin_service: &'a dyn admin_service_server::AdminService,\n    \
         identity_service: &'a dyn identity_service_server::IdentityService,\n    method: &'a str,\n    \
         document: &'a [u8],\n) -> crate::json::Answering<'a> {{\n    \
         Box::pin(async move {{ Some(match method {{\n{arms}        _ => return None,\n    }}) }})\n}}\n"
    ))
}
