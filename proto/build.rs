//! Compiles `proto/*.proto` with a compiler written in Rust, so that no `protoc` has to be installed. The admin services
//! become one table of methods: tonic would generate a server and a client for each of them.

use protox::{
    Compiler,
    prost_reflect::{DescriptorPool, DynamicMessage},
};
use std::{env, error::Error, fmt::Write, fs, path::PathBuf};

const ADMIN: &str = "ashlar.admin.v1";

type Result<T> = std::result::Result<T, Box<dyn Error>>;

fn main() -> Result<()> {
    let mut files: Vec<PathBuf> =
        fs::read_dir("proto")?.map(|entry| Ok(entry?.path())).collect::<Result<_>>()?;
    files.retain(|path| path.extension().is_some_and(|extension| extension == "proto"));
    files.sort();
    println!("cargo:rerun-if-changed=proto");
    let mut compiler = Compiler::new(["proto"])?;
    compiler.include_source_info(true).open_files(&files)?;
    let calls = PathBuf::from(env::var("OUT_DIR")?).join("admin_calls.rs");
    fs::write(calls, admin_calls(&compiler.descriptor_pool())?)?;
    let mut descriptors = compiler.file_descriptor_set();
    descriptors.file.iter_mut().filter(|file| file.package() == ADMIN).for_each(|file| file.service.clear());
    let mut builder = tonic_prost_build::configure();
    for field in left_out_if_unset(&compiler.descriptor_pool()) {
        builder =
            builder.field_attribute(field, r#"#[serde(skip_serializing_if = "crate::json::is_unset")]"#);
    }
    builder
        .bytes(".")
        // What the command line prints with `--json`, and what `POST /-/admin/METHOD` takes and gives.
        .message_attribute(
            ".ashlar.admin.v1",
            "#[derive(serde::Serialize, serde::Deserialize)]\n#[serde(default)]",
        )
        .compile_fds(descriptors)?;
    Ok(())
}

/// Fields that older releases lack. Their nodes refuse a JSON request with an unknown field, even an empty one.
fn left_out_if_unset(pool: &DescriptorPool) -> Vec<String> {
    let lists =
        pool.all_messages().filter(|message| message.full_name().starts_with(&format!("{ADMIN}.List")));
    let fields =
        lists.flat_map(|list| ["after", "limit", "next"].map(|field| format!("{}.{field}", list.name())));
    let others = [
        "Changed.warnings",
        "Bucket.stats",
        "OidcProvider.authorized_parties",
        "OidcProvider.discovery_url",
        "OidcProvider.keys_url",
        "OidcProvider.keys",
        "LdapProvider.other_urls",
        "Target.events_only",
        "Target.oldest",
        "AllowedBucket.deletes",
        "AllowRemoteRequest.deletes",
        "Remote.virtual_hosted",
        "PutRemoteRequest.session_token",
        "ConfirmRestoreRequest.accept_loss",
        "ReplicateBucketRequest.deletes",
        "CreateServiceAccountRequest.access_key",
        "CreateServiceAccountRequest.secret_key",
        "CreateUserRequest.no_default_rights",
        "ListServiceAccountsRequest.all_users",
        "ListServiceAccountsRequest.access_key",
        "UserGroup.disabled",
        "BucketStatsReply.history_bytes",
        "BucketStatsReply.history_limit_bytes",
        "UsageRow.history_bytes",
        "StatusReply.history",
        "Node.build",
        "Node.cpu_percent",
        "Node.processors",
        "Node.memory_bytes",
        "Node.last_answer_ms",
        "Node.rebuild_ms",
        "Drive.latency_us",
    ]
    .map(str::to_owned);
    fields.chain(others).map(|field| format!(".{ADMIN}.{field}")).collect()
}

/// Each method's request as a `Call`, its rule in `METHODS`, and its name in `with_admin_methods!`.
fn admin_calls(pool: &DescriptorPool) -> Result<String> {
    let (mut code, mut rules, mut names) = (String::new(), String::new(), String::new());
    let extension =
        pool.get_extension_by_name(&format!("{ADMIN}.rule")).ok_or("the option `rule` is missing")?;
    let services = pool.services().filter(|service| service.package_name() == ADMIN);
    let methods: Vec<_> = services.flat_map(|service| service.methods().collect::<Vec<_>>()).collect();
    let known: Vec<&str> = methods.iter().map(|method| method.name()).collect();
    for method in &methods {
        let (input, output, options) = (method.input(), method.output(), method.options());
        let (name, request, reply) = (method.name(), input.name(), output.name());
        let path = format!("/{}/{name}", method.parent_service().full_name());
        let rule = options.get_extension(&extension);
        let fields = rule_fields(rule.as_message().ok_or("`rule` is no message")?, &known)
            .map_err(|error| format!("the rule of {name} {error}"))?;
        writeln!(code, "call!({request}, {reply}, Method {{ name: {name:?}, path: {path:?}, {fields} }});")?;
        writeln!(rules, "{request}::RULE,")?;
        writeln!(names, "{name:?} {request}")?;
    }
    writeln!(code, "/// All methods, of both services.\npub const METHODS: &[Method] = &[\n{rules}];")?;
    writeln!(code, "/// Calls a macro with the name and the request of every method.\n#[macro_export]")?;
    writeln!(code, "macro_rules! with_admin_methods {{ ($then:ident) => {{ $then! {{ {names} }} }}; }}")?;
    Ok(code)
}

/// A `MethodRule` as the fields of a `Method`.
fn rule_fields(rule: &DynamicMessage, methods: &[&str]) -> Result<String> {
    let text =
        |name| rule.get_field_by_name(name)?.as_str().filter(|text| !text.is_empty()).map(str::to_owned);
    let feature = |name| text(name).map(|feature| format!("ashlar_types::Feature::{feature}"));
    let right = match rule.get_field_by_name("right").and_then(|right| right.as_enum_number()) {
        Some(1) => "Policy",
        Some(2) => "Root",
        Some(3) => "SelfService",
        _ => return Err("has no `right`".into()),
    };
    let named_from = feature("named_from").ok_or("has no `named_from`")?;
    let needs = feature("needs").map_or_else(|| "None".to_owned(), |feature| format!("Some({feature})"));
    let mut fields = format!("right: Right::{right}, named_from: {named_from}, needs: {needs}");
    for name in ["covered_by", "denied_with"] {
        if let Some(other) = text(name).filter(|other| !methods.contains(&other.as_str())) {
            return Err(format!("names the unknown method {other}").into());
        }
        write!(fields, ", {name}: {:?}", text(name))?;
    }
    for field in protox::prost_reflect::ReflectMessage::descriptor(rule).fields() {
        if let Some(flag) = rule.get_field(&field).as_bool() {
            write!(fields, ", {}: {flag}", field.name())?;
        }
    }
    Ok(fields)
}
