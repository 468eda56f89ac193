//! One page of a list, which is filtered, sorted and cut on the server.
use std::cmp::Ordering;

use env::collections::sorted_indexes;
use serde::{Deserialize, Serialize};

use crate::ApiError;

const LIMIT_DEFAULT: usize = 50;
const LIMIT_MAX: usize = 1000;

/// The arguments that every list takes. The route table reads them beside the handler's own.
#[derive(Clone, Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Paging {
    /// Keeps the rows whose names contain this text, in any case.
    #[serde(default)]
    pub filter: String,
    /// The field to sort by, with `-` in front for descending order.
    pub sort: Option<String>,
    /// How many rows to skip.
    #[serde(default)]
    pub offset: usize,
    /// The most rows to return: 50 by default, and at most 1,000.
    pub limit: Option<usize>,
}

/// A part of a list.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "PageOf{T}"))]
pub struct Page<T> {
    pub items: Vec<T>,
    /// How many rows match the filter.
    pub total: usize,
    /// Why rows or values are missing, for example because a broker is down.
    pub problems: Vec<ApiError>,
}

/// A field that a list can be sorted by, and its ascending order.
pub type Order<T> = (&'static str, fn(&T, &T) -> Ordering);

impl Paging {
    pub(crate) const NAMES: [&str; 4] = ["filter", "limit", "offset", "sort"];

    pub fn matches(&self, name: &str) -> bool {
        self.filter.is_empty() || name.to_lowercase().contains(&self.filter.to_lowercase())
    }

    /// The field to sort by, without its direction.
    pub fn sort_field(&self) -> Option<&str> {
        self.sort.as_deref().map(|sort| sort.strip_prefix('-').unwrap_or(sort))
    }

    /// Sorts and cuts rows that the caller has filtered. The first of `orders` is the default, and breaks ties.
    pub fn page<T>(&self, mut rows: Vec<T>, orders: &[Order<T>]) -> Result<Page<T>, ApiError> {
        let limit = self.limit.unwrap_or(LIMIT_DEFAULT);
        if limit > LIMIT_MAX {
            let error = ApiError::invalid(format!("limit is {limit}, but a page has at most {LIMIT_MAX} rows"));
            return Err(error.remedy("ask for the next pages with offset"));
        }
        let chosen = orders.iter().find(|(name, _)| self.sort_field().is_none_or(|field| field == *name));
        let (Some((_, order)), Some((_, tie))) = (chosen, orders.first()) else {
            let names: Vec<&str> = orders.iter().map(|(name, _)| *name).collect();
            let error =
                ApiError::invalid(format!("this list cannot be sorted by {:?}", self.sort_field().unwrap_or("")));
            return Err(error.remedy(format!("sort by one of: {}", names.join(", "))));
        };
        let is_descending = self.sort.as_ref().is_some_and(|sort| sort.starts_with('-'));
        let indexes = sorted_indexes(rows.len(), &mut |a, b| {
            let (a, b) = (&rows[a], &rows[b]);
            (if is_descending { order(b, a) } else { order(a, b) }).then_with(|| tie(a, b))
        });
        let mut slots: Vec<Option<T>> = rows.drain(..).map(Some).collect();
        let items = indexes.into_iter().skip(self.offset).take(limit).filter_map(|index| slots[index].take());
        Ok(Page { items: items.collect(), total: slots.len(), problems: Vec::new() })
    }
}

impl<T> Page<T> {
    pub fn problems(mut self, problems: impl IntoIterator<Item = impl Into<ApiError>>) -> Page<T> {
        for problem in problems.into_iter().map(Into::into) {
            if !self.problems.contains(&problem) {
                self.problems.push(problem);
            }
        }
        self
    }

    pub fn map<U>(self, convert: impl FnMut(T) -> U) -> Page<U> {
        Page { items: self.items.into_iter().map(convert).collect(), total: self.total, problems: self.problems }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ORDERS: &[Order<(&str, u8)>] = &[("name", |a, b| a.0.cmp(b.0)), ("size", |a, b| a.1.cmp(&b.1))];

    fn names(sort: Option<&str>, offset: usize, limit: usize) -> Result<Vec<&'static str>, ApiError> {
        let paging = Paging { sort: sort.map(str::to_owned), offset, limit: Some(limit), ..Paging::default() };
        Ok(paging.page(vec![("c", 1), ("a", 1), ("b", 2)], ORDERS)?.map(|row| row.0).items)
    }

    #[test]
    fn pages_follow_each_other_in_a_total_order() {
        assert_eq!(names(None, 0, 2).unwrap(), ["a", "b"]);
        assert_eq!(names(Some("-size"), 0, 2).unwrap(), ["b", "a"]);
        assert_eq!(names(Some("-size"), 2, 2).unwrap(), ["c"]);
        assert!(names(None, usize::MAX, 2).unwrap().is_empty());
    }

    #[test]
    fn an_unknown_order_and_a_huge_page_are_refused() {
        assert_eq!(names(Some("age"), 0, 2).unwrap_err().remedy.unwrap(), "sort by one of: name, size");
        assert_eq!(names(None, 0, 1001).unwrap_err().status, 400);
    }
}
