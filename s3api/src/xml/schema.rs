//! What a document may say: which elements stand where, how often, and whether they are done.
//!
//! Owns the check. What it lets through is all read, so a misspelt element is refused and never dropped: `VersionID` for
//! `VersionId` would delete another version than the one that was meant. Knows no document of S3.

use super::{
    read::{Element, Limits, parse},
    write::is_xml_char,
};
use crate::error::{ErrorCode, S3Error, S3Result};

/// An element and all that it may hold.
#[derive(Debug)]
pub(crate) struct Schema {
    pub(crate) name: &'static str,
    pub(crate) times: Times,
    pub(crate) content: Content,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Times {
    /// At most. Of two, one reader could take the first and another the last.
    Once,
    Often,
}

#[derive(Debug)]
pub(crate) enum Content {
    /// Read by the document's consumer.
    Text,
    /// The key of an existing object. It may have characters that XML 1.0 forbids, so it must not go into a stored document.
    Key,
    /// Text that changes nothing here, whatever it is.
    Idle,
    /// In any order.
    Elements(&'static [Schema]),
    /// S3 has the element, and it is not done here.
    NotImplemented,
}

impl Schema {
    const fn new(name: &'static str, content: Content) -> Self {
        Self { name, times: Times::Once, content }
    }

    pub(crate) const fn text(name: &'static str) -> Self {
        Self::new(name, Content::Text)
    }

    pub(crate) const fn key(name: &'static str) -> Self {
        Self::new(name, Content::Key)
    }

    pub(crate) const fn idle(name: &'static str) -> Self {
        Self::new(name, Content::Idle)
    }

    pub(crate) const fn elements(name: &'static str, children: &'static [Self]) -> Self {
        Self::new(name, Content::Elements(children))
    }

    pub(crate) const fn not_implemented(name: &'static str) -> Self {
        Self::new(name, Content::NotImplemented)
    }

    pub(crate) const fn often(mut self) -> Self {
        self.times = Times::Often;
        self
    }

    /// The root of a document that says nothing else than this.
    pub(crate) fn read(&self, document: &[u8]) -> S3Result<Element> {
        let root = parse(document, &Limits::default())?;
        if root.name() != self.name {
            return Err(malformed(&root, format!("The document is {}, not {}", shown(&root), self.name)));
        }
        self.check(&root)?;
        Ok(root)
    }

    fn check(&self, element: &Element) -> S3Result<()> {
        let known = match self.content {
            Content::Text | Content::Idle if !element.text().chars().all(is_xml_char) => {
                return Err(malformed(
                    element,
                    format!("{} has a character that XML does not allow", self.name),
                ));
            }
            Content::Text | Content::Key | Content::Idle => &[],
            Content::Elements(known) if element.trimmed().is_empty() => known,
            Content::Elements(_) => {
                return Err(malformed(element, format!("{} has text beside its elements", self.name)));
            }
            Content::NotImplemented => {
                return Err(S3Error::new(ErrorCode::NotImplemented)
                    .message(format!("The element {} is not implemented.", self.name))
                    .element("Element", self.name));
            }
        };
        for child in element.elements() {
            let schema = known.iter().find(|schema| schema.name == child.name());
            schema.ok_or_else(|| self.unknown(child, known))?.check(child)?;
        }
        for Self { name, .. } in known.iter().filter(|schema| schema.times == Times::Once) {
            if let Some(second) = element.children(name).nth(1) {
                return Err(malformed(second, format!("{} has more than one {name}", self.name)));
            }
        }
        Ok(())
    }

    fn unknown(&self, child: &Element, known: &[Self]) -> S3Error {
        let message = format!("{} has no element {}", self.name, shown(child));
        match meant(child.name(), known) {
            Some(name) => malformed(child, format!("{message}; {name} was probably meant")),
            None => malformed(child, message),
        }
    }
}

fn malformed(element: &Element, message: String) -> S3Error {
    S3Error::new(ErrorCode::MalformedXML).message(message + ".").element("Element", shown(element))
}

/// Longer names than any of S3's are cut: an answer does not grow with what was sent.
fn shown(element: &Element) -> String {
    element.name().chars().take(64).collect()
}

/// The known name that is nearest, if a third of it at most is written otherwise. The case of letters is no distance.
pub(crate) fn meant(name: &str, known: &[Schema]) -> Option<&'static str> {
    let near = known.iter().filter_map(|schema| {
        let far = schema.name.len() / 3;
        // Only names of about that length are compared: one that was sent may be very long.
        let comparable = name.len().abs_diff(schema.name.len()) <= far;
        let distance =
            || strsim::damerau_levenshtein(&name.to_ascii_lowercase(), &schema.name.to_ascii_lowercase());
        comparable.then(distance).filter(|distance| *distance <= far).map(|distance| (distance, schema.name))
    });
    near.min().map(|(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    static SCHEMA: Schema = Schema::elements(
        "Root",
        &[
            Schema::text("Prefix"),
            Schema::idle("DisplayName"),
            Schema::elements("Tag", &[Schema::text("Key")]).often(),
            Schema::not_implemented("Lock"),
        ],
    );

    fn refusal(children: &str) -> Option<(ErrorCode, String)> {
        let read = SCHEMA.read(format!("<Root>{children}</Root>").as_bytes());
        read.err().map(|error| (error.code, error.message))
    }

    #[test]
    fn what_is_known_is_taken_in_any_order() {
        for good in [
            "",
            " <Tag><Key>a</Key></Tag>\n<Prefix> a </Prefix><Tag/><DisplayName>x</DisplayName>",
            "<x:Prefix xmlns:x=\"y\" x:a=\"b\">a</x:Prefix>",
        ] {
            assert_eq!(refusal(good), None, "{good}");
        }
    }

    #[test]
    fn everything_else_is_refused_by_name() {
        for (bad, message) in [
            ("<prefix/>", "Root has no element prefix; Prefix was probably meant."),
            ("<Tag><Kye/></Tag>", "Tag has no element Kye; Key was probably meant."),
            ("<Tag><Keys/></Tag>", "Tag has no element Keys; Key was probably meant."),
            ("<Prefix>a<b/></Prefix>", "Prefix has no element b."),
            ("<Key/>", "Root has no element Key."),
            ("<Prefix/><Prefix/>", "Root has more than one Prefix."),
            ("<Prefix>&#1;</Prefix>", "Prefix has a character that XML does not allow."),
            ("<Tag>a</Tag>", "Tag has text beside its elements."),
        ] {
            assert_eq!(refusal(bad), Some((ErrorCode::MalformedXML, message.to_owned())), "{bad}");
        }
        let lock = "The element Lock is not implemented.".to_owned();
        assert_eq!(refusal("<Lock><Any/></Lock>"), Some((ErrorCode::NotImplemented, lock)));
        let other = SCHEMA.read(b"<Rot/>").map_err(|error| error.message);
        assert_eq!(other, Err("The document is Rot, not Root.".to_owned()));
        let long = "a".repeat(1 << 20);
        assert!(refusal(&format!("<{long}/>")).is_some_and(|(_, message)| message.len() < 100));
    }
}
