//! The longest inputs that are read, built to be as slow as possible: a client must not occupy a processor
//! for longer than it took to send them.

use super::{door::Door, replay::run};

/// `count` pieces of text, each with its number in the place of `#`.
fn many(count: usize, piece: &str) -> String {
    (0..count).map(|number| piece.replace('#', &number.to_string())).collect()
}

fn lifecycle(rules: &str) -> String {
    format!("PUT /bucket?lifecycle\n\n<LifecycleConfiguration>{rules}</LifecycleConfiguration>")
}

const DAYS: &str = "<Status>Enabled</Status><Expiration><Days>1</Days></Expiration>";

#[test]
fn an_element_with_many_attributes_is_refused_in_time() {
    let attributes = many(150_000, " a#=''");
    run(Door::Document, lifecycle(&format!("<Rule{attributes}>{DAYS}</Rule>")).as_bytes()).unwrap();
}

#[test]
fn many_rules_are_refused_in_time() {
    run(Door::Document, lifecycle(&many(24_000, &format!("<Rule>{DAYS}</Rule>"))).as_bytes()).unwrap();
}

#[test]
fn many_tags_are_refused_in_time() {
    let tags = many(30_000, "<Tag><Key>#</Key><Value/></Tag>");
    let rule = format!("<Rule><Filter><And>{tags}</And></Filter>{DAYS}</Rule>");
    run(Door::Document, lifecycle(&rule).as_bytes()).unwrap();
    let header = many(10_000, "&#");
    run(Door::Request, format!("PUT /bucket/key\nx-amz-tagging: {header}\n").as_bytes()).unwrap();
    let tags = many(100_000, ",\"#\":\"\"");
    let form = format!(
        "POST /bucket\ncontent-type: multipart/form-data; boundary=B\n\n--B\r\ncontent-disposition: form-data; name=key\r\n\
         \r\nkey\r\n--B\r\ncontent-disposition: form-data; name=x-minio-fanout-list\r\n\r\n{{\"key\":\"a\",\"tags\":{{{}}}}}\r\n\
         --B\r\ncontent-disposition: form-data; name=file\r\n\r\nhello\r\n--B--",
        &tags[1..]
    );
    run(Door::Form, form.as_bytes()).unwrap();
}

#[test]
fn many_parameters_are_refused_in_time() {
    run(Door::Request, format!("GET /bucket/key?a{}\n", many(6_000, "&x-amz-#")).as_bytes()).unwrap();
}
