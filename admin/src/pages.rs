//! Pages of the lists, which are ordered by name. A request without `after` and `limit` gets the whole list.

use ashlar_proto::admin as wire;
use tonic::Status;

pub(crate) trait Paged {
    type Reply;

    /// Cuts the page that this request asks for out of the whole list, or out of a part with the page and a later entry.
    fn page(&self, whole: Self::Reply) -> Result<Self::Reply, Status>;
}

/// The length of a page of a list that is never sent whole.
pub(crate) fn bounded(limit: Option<u32>, max: usize) -> Result<usize, Status> {
    match limit {
        Some(0) => Err(Status::invalid_argument("`limit` must be at least 1")),
        limit => Ok(limit.map_or(max, |limit| max.min(limit as usize))),
    }
}

/// Returns `next`.
fn cut<T>(
    list: &mut Vec<T>,
    name: fn(&T) -> &str,
    after: Option<&str>,
    limit: Option<u32>,
) -> Result<String, Status> {
    let limit = match (after, limit) {
        (None, None) => return Ok(String::new()),
        (_, Some(0)) => return Err(Status::invalid_argument("`limit` must be at least 1")),
        (_, limit) => limit.map_or(usize::MAX, |limit| limit as usize),
    };
    let mut names: Vec<&str> = list.iter().map(name).filter(|name| Some(*name) > after).collect();
    names.sort_unstable();
    let next = if names.len() > limit { names[limit - 1].to_owned() } else { String::new() };
    list.retain(|entry| Some(name(entry)) > after && (next.is_empty() || name(entry) <= next.as_str()));
    Ok(next)
}

macro_rules! paged {
    ($($request:ident: $list:ident $(by $name:ident)?;)+) => {
        $(impl Paged for wire::$request {
            type Reply = <Self as wire::Call>::Reply;

            fn page(&self, mut whole: Self::Reply) -> Result<Self::Reply, Status> {
                whole.next = cut(&mut whole.$list, |entry| entry$(.$name)?.as_str(), self.after.as_deref(), self.limit)?;
                Ok(whole)
            }
        })+
    };
}

paged! {
    ListBucketsRequest: buckets by name;
    ListUsersRequest: users by id;
    ListPoliciesRequest: policies by name;
    ListUserGroupsRequest: groups by name;
    ListServiceAccountsRequest: accounts by access_key;
    ListProvidersRequest: providers by name;
    ListTargetsRequest: targets by name;
    ListRemotesRequest: remotes by name;
    ListRemoteBucketsRequest: buckets;
}
