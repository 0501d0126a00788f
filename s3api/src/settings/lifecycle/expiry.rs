//! What a bucket's rules delete, and when. Decides only: versions are found and deleted elsewhere.
//!
//! Where S3's documents leave a question open, the answer here keeps more.

use super::{Expiring, Lifecycle, Noncurrent, Rule, When, json};
use crate::{error::S3Result, settings::Document};
use ashlar_types::{ObjectKey, StorageClass, Timestamp};

pub use super::calendar::Calendar;

/// The rules of a bucket.
#[derive(Clone, Debug)]
pub struct ExpiryRules {
    lifecycle: Lifecycle,
    digest: u64,
    /// `None`: they are not carried out.
    in_force: Option<Smallest>,
}

/// Which objects get no other storage class because they are small, where a rule says nothing of sizes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Smallest {
    #[default]
    Below128K,
    /// The same, but archives take all.
    Varies,
    /// As the conformance suite has it.
    None,
}

/// What rules ask of a version.
#[derive(Clone, Copy, Debug)]
pub struct Aging<'a> {
    pub last_modified: Timestamp,
    /// `None`: it is the latest.
    pub noncurrent_since: Option<Timestamp>,
    pub is_delete_marker: bool,
    pub size: u64,
    pub tags: &'a [(String, String)],
    /// `None` is STANDARD.
    pub storage_class: Option<&'a str>,
}

/// A version that a rule deletes now, or gives another storage class.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Due<'a> {
    /// Among the versions that were given.
    pub index: usize,
    pub at: Timestamp,
    pub rule: &'a str,
    /// `None`: it is deleted.
    pub class: Option<&'a str>,
}

/// What was seen of a key whose versions come in several pieces.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Before {
    versions: usize,
    /// Noncurrent objects that stay.
    staying: u32,
}

/// As the document of a bucket has them whose rules are carried out. Builds that carried none out wrote no such end, and may have
/// kept a rule for one folder as a rule for all objects.
const IN_FORCE: [(Smallest, &str); 3] = [
    (Smallest::Below128K, "<!--in force-->"),
    (Smallest::Varies, "<!--in force, smallest varies-->"),
    (Smallest::None, "<!--in force, no smallest-->"),
];
const SMALLEST: u64 = 128 << 10;

/// The rules as their owner put them, and whether they are carried out.
pub(crate) fn parted(document: &str) -> (&str, Option<Smallest>) {
    let found =
        IN_FORCE.iter().find_map(|(smallest, end)| Some((document.strip_suffix(end)?, Some(*smallest))));
    found.unwrap_or((document, None))
}

pub(crate) fn in_force(document: &str, smallest: Smallest) -> String {
    let end = IN_FORCE.iter().find(|(known, _)| *known == smallest).map_or("", |(_, end)| end);
    format!("{document}{end}")
}

impl ExpiryRules {
    /// Of the document that the bucket keeps. `None`: it cannot be read.
    pub fn of(document: &str) -> Option<Self> {
        let lifecycle = Lifecycle::of_text(document).ok()?;
        let digest = ashlar_hashing::crc64nvme(document.as_bytes());
        Some(Self { lifecycle, digest, in_force: parted(document).1 })
    }

    /// Of a document that a client could put: XML, or the JSON of AWS' command line. An error says what is wrong with it.
    pub fn of_client(document: &str) -> Result<Self, String> {
        let document = document.trim_start_matches('\u{feff}');
        let lifecycle = match crate::json_text::after_comments(document).chars().next() {
            Some('{' | '[') => json::read(document.trim_end())?,
            Some('<') if document.trim_start().starts_with('<') => {
                json::read_xml(document.trim()).map_err(|error| error.message)?
            }
            Some('<') => return Err("the file begins with a comment that XML does not allow".to_owned()),
            Some(_) => return Err("the file is neither JSON nor XML".to_owned()),
            None => return Err("the file has no rules".to_owned()),
        };
        Ok(Self { lifecycle, digest: 0, in_force: None })
    }

    /// The document of the same rules, carried out.
    pub fn begun(document: &str) -> String {
        let (rules, smallest) = parted(document);
        in_force(rules, smallest.unwrap_or_default())
    }

    /// By which a change of the rules is known.
    pub fn digest(&self) -> u64 {
        self.digest
    }

    /// Whether they are carried out.
    pub fn are_in_force(&self) -> bool {
        self.in_force.is_some()
    }

    fn enabled(&self) -> impl Iterator<Item = &Rule> {
        self.lifecycle.rules.iter().filter(|rule| rule.enabled)
    }

    /// Whether any rule is about versions, and not about uploads alone.
    pub fn expire_versions(&self) -> bool {
        self.enabled().any(|rule| {
            rule.expiration.is_some()
                || rule.noncurrent_expiration.is_some()
                || !rule.transitions.is_empty()
                || !rule.noncurrent_transitions.is_empty()
        })
    }

    pub fn abort_uploads(&self) -> bool {
        self.enabled().any(|rule| rule.abort_uploads_after_days.is_some())
    }

    /// Whether a rule may be about versions of the key.
    pub fn concern(&self, key: &ObjectKey) -> bool {
        self.enabled().any(|rule| rule.filter.has_prefix(key))
    }

    /// Whether a rule may delete versions of the key.
    pub fn may_expire(&self, key: &ObjectKey) -> bool {
        self.enabled().any(|rule| {
            rule.filter.has_prefix(key) && (rule.expiration.is_some() || rule.noncurrent_expiration.is_some())
        })
    }

    /// A bucket's document with the rule that `ashlar site add` offers, or without it for `None` days.
    pub fn with_site_rule(document: Option<&str>, days: Option<u32>) -> S3Result<Option<String>> {
        const ID: &str = "ashlar-site";
        let mut rules = document.map(Lifecycle::of_text).transpose()?.map_or_else(Vec::new, |own| own.rules);
        let before = rules.len();
        rules.retain(|rule| rule.id != ID);
        // Rules that an operator has yet to start stay as they are.
        let smallest = document.map_or(Some(Smallest::default()), |text| parted(text).1);
        let Some(smallest) = smallest.filter(|_| days.is_some() || rules.len() < before) else {
            return Ok(document.map(str::to_owned));
        };
        if let Some(days) = days.filter(|_| rules.iter().all(|rule| rule.noncurrent_expiration.is_none())) {
            rules.extend(Lifecycle::of_text(&format!(
                "<LifecycleConfiguration><Rule><ID>{ID}</ID><Status>Enabled</Status><Filter></Filter><Expiration>\
                 <ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration><NoncurrentVersionExpiration>\
                 <NoncurrentDays>{days}</NoncurrentDays></NoncurrentVersionExpiration></Rule></LifecycleConfiguration>"
            ))?.rules);
        }
        let text = (!rules.is_empty()).then(|| in_force(&Lifecycle { rules }.to_text(), smallest));
        text.as_deref().map(Lifecycle::of_text).transpose()?;
        Ok(text)
    }

    /// Spans of time: versions that are as they are since then may have become due after `last` and until `now`, both of them
    /// [`Calendar::latest`]. All others have not, unless something else about them changed.
    pub fn spans(
        &self,
        calendar: Calendar,
        last: Option<Timestamp>,
        now: Timestamp,
    ) -> Vec<(Timestamp, Timestamp)> {
        let after = |days| last.and_then(|last| calendar.before(last, days)).map_or(0, |time| time.0 + 1);
        let days = |days| Some((Timestamp(after(days)), calendar.before(now, days)?));
        let mut spans = Vec::new();
        for rule in self.enabled() {
            let of_latest = rule.expiration.map(|expiration| expiration.when);
            for when in of_latest.into_iter().chain(rule.transitions.iter().map(|to| Some(to.when))) {
                spans.extend(match when {
                    None => days(0),
                    Some(When::Days(count)) => days(count),
                    Some(When::Date(date)) if date > now => None,
                    // All that was there on that day, and then what comes.
                    Some(When::Date(date)) if last.is_none_or(|last| last < date) => {
                        Some((Timestamp(0), now))
                    }
                    Some(When::Date(_)) => days(0),
                });
            }
            for noncurrent in
                rule.noncurrent_transitions.iter().map(|to| to.at).chain(rule.noncurrent_expiration)
            {
                spans.extend(days(noncurrent.days));
                // A new version makes an old one the first that is too many.
                spans.extend(noncurrent.newer.and_then(|_| days(0)));
            }
        }
        spans.retain(|(from, until)| from <= until);
        spans.sort_unstable();
        let mut merged: Vec<(Timestamp, Timestamp)> = Vec::new();
        for (from, until) in spans {
            match merged.last_mut() {
                Some((_, end)) if from.0 <= end.0.saturating_add(1) => *end = until.max(*end),
                _ => merged.push((from, until)),
            }
        }
        merged
    }

    /// Which versions of a key are over, of all that it has. The newest come first; `before` is what was seen of newer ones, and
    /// `more` says that older ones follow.
    pub fn due<'a>(
        &'a self,
        calendar: Calendar,
        now: Timestamp,
        key: &ObjectKey,
        versions: &[Aging<'_>],
        before: &mut Before,
        more: bool,
    ) -> Vec<Due<'a>> {
        let is_alone = before.versions == 0 && versions.len() == 1 && !more;
        let mut due = Vec::new();
        for (index, version) in versions.iter().enumerate() {
            let newer = before.staying;
            let ending = self.enabled().filter(|rule| rule.concerns(key, version)).filter_map(|rule| {
                let at = match version.noncurrent_since {
                    None if version.is_delete_marker && !is_alone => None,
                    None => rule.ends_latest(calendar, version),
                    Some(since) => rule
                        .noncurrent_expiration
                        .and_then(|noncurrent| noncurrent.due(calendar, since, newer)),
                };
                Some((at?, rule))
            });
            match ending.min_by_key(|(at, _)| *at).filter(|(at, _)| *at <= now) {
                Some((at, rule)) => {
                    due.push(Due { index, at, rule: &rule.id, class: None });
                    continue;
                }
                None if version.noncurrent_since.is_some() && !version.is_delete_marker => {
                    before.staying += 1
                }
                None => {}
            }
            due.extend(self.colder(calendar, now, key, version, newer).map(|due| Due { index, ..due }));
        }
        before.versions += versions.len();
        due
    }

    /// The storage class that the version is to have by now, if that is another one.
    fn colder<'a>(
        &'a self,
        calendar: Calendar,
        now: Timestamp,
        key: &ObjectKey,
        version: &Aging<'_>,
        newer: u32,
    ) -> Option<Due<'a>> {
        if version.is_delete_marker {
            return None;
        }
        let rules = self.enabled().filter(|rule| rule.concerns(key, version));
        let steps = rules.flat_map(|rule| {
            let of_latest =
                rule.transitions.iter().filter_map(|to| match (version.noncurrent_since, to.when) {
                    (Some(_), _) => None,
                    (None, When::Days(days)) => {
                        Some((calendar.after(version.last_modified, days), &*to.class))
                    }
                    (None, When::Date(date)) => Some((date, &*to.class)),
                });
            let of_others = rule
                .noncurrent_transitions
                .iter()
                .filter_map(|to| Some((to.at.due(calendar, version.noncurrent_since?, newer)?, &*to.class)));
            let takes = |class: &str| match self.in_force.unwrap_or_default() {
                _ if rule.filter.names_sizes() => true,
                Smallest::None => true,
                Smallest::Varies if StorageClass::of(Some(class)).can_archive() => true,
                Smallest::Varies | Smallest::Below128K => version.size >= SMALLEST,
            };
            let due = of_latest.chain(of_others).filter(|(at, class)| *at <= now && takes(class));
            due.map(|(at, class)| Due { index: 0, at, rule: &rule.id, class: Some(class) })
                .collect::<Vec<_>>()
        });
        let coldest = steps.max_by_key(|due| StorageClass::of(due.class))?;
        let is_colder = StorageClass::of(coldest.class) > StorageClass::of(version.storage_class);
        is_colder.then_some(coldest)
    }

    /// When an upload that was not completed is given up, and by which rule.
    pub fn end_of_upload(
        &self,
        calendar: Calendar,
        key: &ObjectKey,
        initiated: Timestamp,
    ) -> Option<(Timestamp, &str)> {
        self.lifecycle.end_of_upload(calendar, key, initiated)
    }
}

impl Lifecycle {
    pub(crate) fn end_of_upload(
        &self,
        calendar: Calendar,
        key: &ObjectKey,
        initiated: Timestamp,
    ) -> Option<(Timestamp, &str)> {
        let ending = self.rules.iter().filter(|rule| rule.enabled && rule.filter.has_prefix(key));
        let dated = ending
            .filter_map(|rule| Some((calendar.after(initiated, rule.abort_uploads_after_days?), &*rule.id)));
        dated.min_by_key(|(at, _)| *at)
    }
}

impl Noncurrent {
    /// The time for a version behind so many newer noncurrent ones. `None`: it is among those that the rule keeps.
    fn due(self, calendar: Calendar, since: Timestamp, newer: u32) -> Option<Timestamp> {
        self.newer.is_none_or(|kept| newer >= kept).then(|| calendar.after(since, self.days))
    }
}

impl Rule {
    fn concerns(&self, key: &ObjectKey, version: &Aging<'_>) -> bool {
        let Aging { last_modified, is_delete_marker, size, tags, .. } = *version;
        // A delete marker has neither tags nor a size.
        (!is_delete_marker || self.filter.is_about_keys())
            && self.filter.fits(Expiring { key, tags, size, last_modified })
    }

    /// A delete marker ends here only if nothing is behind it.
    fn ends_latest(&self, calendar: Calendar, version: &Aging<'_>) -> Option<Timestamp> {
        let expiration = self.expiration?;
        match expiration.when {
            Some(When::Days(days)) => Some(calendar.after(version.last_modified, days)),
            Some(When::Date(date)) => Some(date),
            None if version.is_delete_marker && expiration.delete_marker == Some(true) => {
                Some(version.last_modified)
            }
            None => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: u64 = 86_400_000;
    const NONE: [usize; 0] = [];
    const NOW: Timestamp = Timestamp(100 * DAY);

    fn rules(text: &str) -> ExpiryRules {
        let rule = format!("<L><Rule><ID>r</ID><Filter/><Status>Enabled</Status>{text}</Rule></L>");
        ExpiryRules::of(&rule).unwrap()
    }

    /// Current for so many days, or noncurrent.
    fn version(current: bool, days: u64) -> Aging<'static> {
        let since = Timestamp(NOW.0 - days * DAY);
        Aging {
            last_modified: since,
            noncurrent_since: (!current).then_some(since),
            is_delete_marker: false,
            size: 5,
            tags: &[],
            storage_class: None,
        }
    }

    fn due(rules: &ExpiryRules, versions: &[Aging<'_>]) -> Vec<usize> {
        let key = ObjectKey::parse("logs/a").unwrap();
        // In one piece, or one by one: it is the same.
        let whole = rules.due(Calendar::REAL, NOW, &key, versions, &mut Before::default(), false);
        let mut before = Before::default();
        let mut pieces = Vec::new();
        for (index, version) in versions.iter().enumerate() {
            let more = index + 1 < versions.len();
            let found =
                rules.due(Calendar::REAL, NOW, &key, std::slice::from_ref(version), &mut before, more);
            pieces.extend(found.iter().map(|_| index));
        }
        let whole: Vec<_> = whole.into_iter().map(|due| due.index).collect();
        assert_eq!(whole, pieces);
        whole
    }

    #[test]
    fn the_latest_version_ends_by_its_days_or_a_date() {
        let days = rules("<Expiration><Days>30</Days></Expiration>");
        assert_eq!(due(&days, &[version(true, 30)]), [0]);
        assert_eq!(
            due(&days, &[version(true, 29), version(false, 90)]),
            NONE,
            "older ones are not its matter"
        );
        let date = |date: &str| rules(&format!("<Expiration><Date>{date}</Date></Expiration>"));
        assert_eq!(due(&date("1970-04-11"), &[version(true, 0)]), [0]);
        assert_eq!(due(&date("1970-04-12"), &[version(true, 50)]), NONE);
    }

    #[test]
    fn noncurrent_versions_end_where_enough_newer_ones_stay() {
        let days = "<NoncurrentDays>10</NoncurrentDays>";
        let all = rules(&format!("<NoncurrentVersionExpiration>{days}</NoncurrentVersionExpiration>"));
        let versions = [version(true, 90), version(false, 9), version(false, 10), version(false, 80)];
        assert_eq!(due(&all, &versions), [2, 3]);
        let newer = format!(
            "<NoncurrentVersionExpiration>{days}<NewerNoncurrentVersions>2</NewerNoncurrentVersions></NoncurrentVersionExpiration>"
        );
        assert_eq!(due(&rules(&newer), &versions), [3]);
        assert_eq!(due(&rules(&newer), &versions[1..3]), NONE);
    }

    #[test]
    fn the_newest_noncurrent_versions_keep_their_class() {
        let rules = rules(
            "<NoncurrentVersionTransition><NoncurrentDays>10</NoncurrentDays><NewerNoncurrentVersions>2</NewerNoncurrentVersions>\
             <StorageClass>GLACIER</StorageClass></NoncurrentVersionTransition>",
        );
        let versions =
            [true, false, false, false].map(|current| Aging { size: SMALLEST, ..version(current, 50) });
        assert_eq!(due(&rules, &versions), [3]);
        let spans = rules.spans(Calendar::REAL, Some(Timestamp(NOW.0 - DAY)), NOW);
        assert_eq!(spans.last().unwrap().1, NOW, "a version of today makes another one too many");
    }

    #[test]
    fn a_delete_marker_ends_when_it_hides_nothing() {
        let marker = Aging { is_delete_marker: true, size: 0, ..version(true, 3) };
        let expired = "<ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker>";
        let expired = rules(&format!("<Expiration>{expired}</Expiration>"));
        assert_eq!(due(&expired, &[marker]), [0]);
        assert_eq!(due(&expired, &[marker, version(false, 3)]), NONE);
        assert_eq!(due(&expired, &[version(true, 3)]), NONE);
        let days = |days| rules(&format!("<Expiration><Days>{days}</Days></Expiration>"));
        assert_eq!(due(&days(3), &[marker]), [0]);
        assert_eq!(due(&days(4), &[marker]), NONE);
    }

    #[test]
    fn versions_get_colder_and_never_warmer() {
        let step = |days: u32, class: &str| {
            format!("<Transition><Days>{days}</Days><StorageClass>{class}</StorageClass></Transition>")
        };
        let steps = [step(30, "STANDARD_IA"), step(60, "GLACIER")].concat();
        let filter = |filter: &str, end: &str| {
            let rule = format!("<L><Rule><ID>r</ID>{filter}<Status>Enabled</Status>{steps}</Rule></L>");
            ExpiryRules::of(&format!("{rule}{end}")).unwrap()
        };
        let key = ObjectKey::parse("a").unwrap();
        let class = |rules: &ExpiryRules, version: Aging<'_>| {
            let due = rules.due(Calendar::REAL, NOW, &key, &[version], &mut Before::default(), false);
            due.first().and_then(|due| due.class).map(str::to_owned)
        };
        let rules = filter("<Filter/>", IN_FORCE[0].1);
        let large = |days| Aging { size: SMALLEST, ..version(true, days) };
        assert_eq!(class(&rules, large(29)), None);
        assert_eq!(class(&rules, large(30)).as_deref(), Some("STANDARD_IA"));
        assert_eq!(class(&rules, large(60)).as_deref(), Some("GLACIER"));
        assert_eq!(class(&rules, Aging { storage_class: Some("DEEP_ARCHIVE"), ..large(90) }), None);
        assert_eq!(class(&rules, Aging { noncurrent_since: Some(NOW), ..large(90) }), None);
        assert_eq!(class(&rules, version(true, 90)), None, "it is small");
        let varies = filter("<Filter/>", IN_FORCE[1].1);
        assert_eq!(class(&varies, version(true, 90)).as_deref(), Some("GLACIER"));
        assert_eq!(class(&varies, version(true, 40)), None);
        let sizes =
            filter("<Filter><ObjectSizeGreaterThan>4</ObjectSizeGreaterThan></Filter>", IN_FORCE[0].1);
        assert_eq!(class(&sizes, version(true, 40)).as_deref(), Some("STANDARD_IA"));
        assert!(rules.expire_versions() && !rules.spans(Calendar::REAL, None, NOW).is_empty());
    }

    #[test]
    fn only_what_can_have_become_due_is_looked_at() {
        let at = |day: u64| Timestamp(day * DAY);
        let days = rules("<Expiration><Days>30</Days></Expiration>");
        let spans = |rules: &ExpiryRules, last: Option<u64>| {
            let spans = rules.spans(Calendar::REAL, last.map(at), NOW);
            spans.into_iter().map(|(from, until)| (from.0, until.0 / DAY)).collect::<Vec<_>>()
        };
        assert_eq!(spans(&days, None), [(0, 70)]);
        assert_eq!(spans(&days, Some(99)), [(69 * DAY + 1, 70)]);
        assert_eq!(spans(&days, Some(100)), [], "it was looked at already");
        let date = rules("<Expiration><Date>1970-04-10</Date></Expiration>");
        assert_eq!(spans(&date, Some(98)), [(0, 100)]);
        assert_eq!(spans(&date, Some(99)), [(99 * DAY + 1, 100)]);
        let newer = "<NoncurrentDays>10</NoncurrentDays><NewerNoncurrentVersions>2</NewerNoncurrentVersions>";
        let newer = rules(&format!("<NoncurrentVersionExpiration>{newer}</NoncurrentVersionExpiration>"));
        assert_eq!(spans(&newer, Some(99)), [(89 * DAY + 1, 90), (99 * DAY + 1, 100)]);
        assert_eq!(spans(&newer, None), [(0, 100)]);
    }

    #[test]
    fn rules_can_be_tried_as_clients_write_them() {
        let json = r#"{"Rules": [{"ID": "old", "Status": "Enabled", "Expiration": {"Days": 30},
            "Filter": {"And": {"Prefix": "a<b/", "Tags": [{"Key": "k", "Value": "v"}]}}}]}"#;
        let xml = "<LifecycleConfiguration><Rule><ID>old</ID><Status>Enabled</Status><Expiration><Days>30</Days></Expiration>\
                   <Filter><And><Prefix>a&lt;b/</Prefix><Tag><Key>k</Key><Value>v</Value></Tag></And></Filter></Rule>\
                   </LifecycleConfiguration>";
        let of = |text: &str| ExpiryRules::of_client(text).map(|rules| rules.lifecycle);
        assert_eq!(of(json), of(xml));
        assert_eq!(of(&format!("\u{feff}{json}\r\n")), of(xml), "as editors save it");
        for bad in ["", "{", "{}", "rules", &xml.replace("Filter>", "Filtre>")] {
            assert!(of(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn rules_of_earlier_builds_wait() {
        let text = Lifecycle::of_text(
            "<L><Rule><Filter/><Status>Enabled</Status><Expiration><Days>1</Days></Expiration></Rule></L>",
        )
        .unwrap()
        .to_text();
        assert!(!ExpiryRules::of(&text).unwrap().are_in_force());
        let begun = ExpiryRules::begun(&text);
        assert!(ExpiryRules::of(&begun).unwrap().are_in_force());
        assert_eq!(ExpiryRules::begun(&begun), begun);
    }
}
