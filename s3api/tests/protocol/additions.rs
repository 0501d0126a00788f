//! What a request carries without a meaning for its operation decides nothing, whatever policies ask for.

use crate::{
    access::{conditional, policy},
    client::{Client, Signer::Other},
    rights::{Case, is_refused, presigned, statement, world},
};
use ashlar_s3api::table::{BodyKind, Level, Row, TABLE};

/// Something that senders can write into a request, and the condition key that finds it there.
struct Addition {
    key: &'static str,
    name: &'static str,
    is_header: bool,
    value: &'static str,
    /// As the key has it.
    found: &'static str,
}

/// Operation, place and name of each input that S3 has.
fn inputs() -> Vec<[&'static str; 3]> {
    let lines = include_str!("../reference/inputs.tsv").lines().skip(2);
    lines.map(|line| line.split('\t').collect::<Vec<_>>()[..3].try_into().unwrap()).collect()
}

/// One for each condition key that is named after an input, and one for tags.
fn additions(inputs: &[[&'static str; 3]]) -> Vec<Addition> {
    let keys = include_str!("../reference/condition_keys.tsv").lines().skip(2);
    let keys = keys.map(|line| line.split('\t').next().unwrap());
    let of_input = keys.filter_map(|key| {
        let named = key.strip_prefix("s3:")?;
        let [_, place, name] = inputs.iter().find(|[.., name]| name.eq_ignore_ascii_case(named))?;
        let is_header = *place == "header";
        let value = if key == "s3:max-keys" { "7" } else { "a" };
        Some(Addition { key, name: if is_header { named } else { name }, is_header, value, found: value })
    });
    let tags = Addition {
        key: "s3:RequestObjectTag/a",
        name: "x-amz-tagging",
        is_header: true,
        value: "a=b",
        found: "b",
    };
    // A copy is another operation, and no policy here can ask for a namespace.
    let others = ["x-amz-copy-source", "x-amz-bucket-namespace"];
    of_input.filter(|addition| !others.contains(&addition.name)).chain([tags]).collect()
}

/// Whether the store does anything with an addition, which is more than S3 does in two cases: an upload has its
/// condition from the beginning, and an object's ACL may come with every grant.
fn has_meaning(inputs: &[[&str; 3]], row: &Row, addition: &Addition) -> bool {
    let lists = |wanted: &str| {
        inputs.iter().any(|[operation, _, name]| *operation == row.name && name.eq_ignore_ascii_case(wanted))
    };
    lists(addition.name)
        || (row.name == "CreateMultipartUpload" && addition.name.starts_with("if-"))
        || (row.name == "GetObjectLambda" && addition.name == "versionId")
        || (addition.name == "x-amz-grant-write" && lists("x-amz-grant-read"))
}

async fn decisions(client: &Client, row: &'static Row, addition: Option<&Addition>) -> Vec<Option<bool>> {
    let mut decisions = Vec::new();
    for in_query in [false, true] {
        let case = Case::plain(row);
        let ask = match addition {
            None => case.ask(client),
            Some(Addition { name, value, is_header: true, .. }) => case.ask(client).header(name, value),
            Some(Addition { name, value, .. }) => case.ask(client).parameter(name, value),
        };
        let reply = match in_query {
            false => ask.signed_by(Other).send().await,
            true => client.send(presigned(ask)).await,
        };
        // The requested feature is unsupported for any caller, in general or for this operation.
        let encryption = ["x-amz-server-side-encryption", "x-amz-server-side-encryption-aws-kms-key-id"];
        let asks_to_encrypt = addition.is_some_and(|asked| encryption.contains(&asked.name));
        let is_undone = reply.status == 501 || (reply.status == 400 && asks_to_encrypt);
        decisions.push((!is_undone).then(|| is_refused(&reply)));
    }
    decisions
}

#[tokio::test]
async fn what_has_no_meaning_for_an_operation_decides_nothing_about_it() {
    let inputs = inputs();
    let asked = TABLE.iter().filter(|row| row.level != Level::Service && row.name != "CreateBucket");
    // Others ask for a browser, or in a form.
    let asked = asked.filter(|row| !row.operation.is_preflight() && row.body != BodyKind::Form);
    let asked: Vec<&Row> = asked.collect();
    let (mut compared, mut wrong) = (0, Vec::new());
    for addition in additions(&inputs) {
        for (effect, operator) in [
            ("Allow", "StringEquals"),
            ("Allow", "StringNotEquals"),
            ("Deny", "StringEquals"),
            ("Deny", "StringNotEquals"),
        ] {
            let client = world().await;
            client.put("/source?policy").body(policy(&[statement("Allow", "*", "source")])).ok().await;
            let condition = format!(r#"{{"{operator}":{{"{}":"{}"}}}}"#, addition.key, addition.found);
            let mut statements = vec![conditional(&statement(effect, "*", "bucket"), &condition)];
            if effect == "Deny" {
                statements.push(statement("Allow", "*", "bucket"));
            }
            client.put("/bucket?policy").body(policy(&statements)).ok().await;
            for row in asked.iter().filter(|row| !has_meaning(&inputs, row, &addition)) {
                let without = decisions(&client, row, None).await;
                let with = decisions(&client, row, Some(&addition)).await;
                for (without, with) in without.into_iter().zip(with) {
                    compared += usize::from(with.is_some());
                    if with.is_some_and(|with| Some(with) != without) {
                        wrong.push(format!("{} with {}: {effect} {condition}", row.name, addition.name));
                    }
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{} of {compared}:\n{}", wrong.len(), wrong.join("\n"));
    assert!(compared > 3000, "{compared}");
}
