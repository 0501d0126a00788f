//! Compiles `proto/*.proto` with a compiler written in Rust, so that no `protoc` has to be installed. The admin services
//! get their traits and dispatch from here: tonic would generate a server and a client for each of their methods.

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
    let mut descriptors = protox::compile(&files, ["proto"])?;
    let calls = PathBuf::from(env::var("OUT_DIR")?).join("admin_calls.rs");
    fs::write(calls, admin_calls(&descriptors)?)?;
    descriptors.file.iter_mut().filter(|file| file.package() == ADMIN).for_each(|file| file.service.clear());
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

/// For each method: its request as a `Call`, and its name in `METHODS`. For each service: a trait, and `Dispatch` for
/// its trait object.
fn admin_calls(descriptors: &FileDescriptorSet) -> Result<String, Box<dyn Error>> {
    let (mut code, mut names) = (String::new(), String::new());
    let files = descriptors.file.iter().filter(|file| file.package() == ADMIN);
    for service in files.flat_map(|file| &file.service) {
        let trait_name = service.name();
        let module = format!("{}_server", trait_name.to_snake_case());
        let (mut functions, mut arms) = (String::new(), String::new());
        for method in &service.method {
            let message = |name: &str| name.rsplit('.').next().unwrap_or_default().to_owned();
            let (request, reply) = (message(method.input_type()), message(method.output_type()));
            let (name, function) = (method.name(), method.name().to_snake_case());
            writeln!(code, r#"call!({request}, {reply}, "{name}", "/{ADMIN}.{trait_name}/{name}");"#)?;
            writeln!(names, r#"    "{name}","#)?;
            writeln!(
                functions,
                "        async fn {function}(&self, request: tonic::Request<super::{request}>) \
                 -> Result<tonic::Response<super::{reply}>, tonic::Status>;"
            )?;
            writeln!(
                arms,
                r#"            "{name}" => encoding.decode(request).map(|request| encoding.encode(self.{function}(request))),"#
            )?;
        }
        writeln!(
            code,
            r#"pub mod {module} {{
    #[tonic::async_trait]
    pub trait {trait_name}: Send + Sync + 'static {{
{functions}    }}
}}

impl crate::admin_server::Dispatch for dyn {module}::{trait_name} {{
    const NAME: &'static str = "{ADMIN}.{trait_name}";

    fn dispatch(&self, method: &str, encoding: crate::admin_server::Encoding, request: &[u8])
        -> Option<Result<crate::admin_server::Answering<'_>, tonic::Status>>
    {{
        Some(match method {{
{arms}            _ => return None,
        }})
    }}
}}"#
        )?;
    }
    Ok(format!("{code}\n/// All methods, of both services.\npub const METHODS: &[&str] = &[\n{names}];\n"))
}
