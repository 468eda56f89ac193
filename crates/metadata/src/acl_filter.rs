//! The filter that selects ACLs in DescribeAcls and DeleteAcls requests (Kafka's `AclBindingFilter`).
use protocol::access_control_entry_record::AccessControlEntryRecord;

use crate::acl_types::{ANY_NAME, Operation, PatternType, Permission, ResourceType};

/// An ACL filter with the numeric codes of Kafka's protocol. A `None` string matches any value.
#[derive(Clone, Copy, Debug)]
pub struct AclFilter<'f> {
    pub resource_type: i8,
    pub resource_name: Option<&'f str>,
    pub pattern_type: i8,
    pub principal: Option<&'f str>,
    pub host: Option<&'f str>,
    pub operation: i8,
    pub permission: i8,
}

impl AclFilter<'_> {
    /// The code that matches any resource type, pattern type, operation or permission.
    pub const ANY: i8 = 1;
    /// The filter pattern type that selects all ACLs that apply to the name: literal, wildcard and prefixed ones.
    pub const MATCH: i8 = 2;

    /// Returns whether the resource and pattern types are valid, and whether the operation and permission are. Kafka
    /// has a separate error for each of the two.
    pub fn are_known(&self) -> (bool, bool) {
        let is_any = |code: i8| code == Self::ANY;
        let resource = is_any(self.resource_type) || ResourceType::of(self.resource_type).is_some();
        let pattern =
            matches!(self.pattern_type, Self::ANY | Self::MATCH) || PatternType::of(self.pattern_type).is_some();
        let operation = is_any(self.operation) || Operation::of(self.operation).is_some();
        let permission = is_any(self.permission) || Permission::of(self.permission).is_some();
        (resource && pattern, operation && permission)
    }

    pub fn matches(&self, entry: &AccessControlEntryRecord) -> bool {
        let is_code = |wanted: i8, code: i8| wanted == Self::ANY || wanted == code;
        let is_text = |wanted: Option<&str>, text: &str| wanted.is_none_or(|wanted| wanted == text);
        is_code(self.resource_type, entry.resource_type)
            && (self.pattern_type == Self::MATCH || is_code(self.pattern_type, entry.pattern_type))
            && self.resource_name.is_none_or(|name| self.means(name, entry))
            && is_text(self.principal, &entry.principal)
            && is_text(self.host, &entry.host)
            && is_code(self.operation, entry.operation)
            && is_code(self.permission, entry.permission_type)
    }

    fn means(&self, name: &str, entry: &AccessControlEntryRecord) -> bool {
        name == entry.resource_name
            || self.pattern_type == Self::MATCH
                && match PatternType::of(entry.pattern_type) {
                    Some(PatternType::Prefixed) => name.starts_with(&entry.resource_name),
                    _ => entry.resource_name == ANY_NAME,
                }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_type_says_what_a_name_means() {
        const LITERAL: i8 = 3;
        const PREFIXED: i8 = 4;
        let entry = |pattern_type, name: &str| AccessControlEntryRecord {
            resource_type: 2,
            resource_name: name.to_owned(),
            pattern_type,
            ..Default::default()
        };
        let entries =
            [entry(LITERAL, "orders"), entry(LITERAL, "*"), entry(PREFIXED, "ord"), entry(PREFIXED, "orders")];
        for (pattern_type, wanted) in [
            (AclFilter::ANY, [true, false, false, true]),
            (AclFilter::MATCH, [true, true, true, true]),
            (LITERAL, [true, false, false, false]),
            (PREFIXED, [false, false, false, true]),
        ] {
            let filter = AclFilter {
                resource_type: 2,
                resource_name: Some("orders"),
                pattern_type,
                principal: None,
                host: None,
                operation: AclFilter::ANY,
                permission: AclFilter::ANY,
            };
            assert_eq!(entries.clone().map(|entry| filter.matches(&entry)), wanted, "{pattern_type}");
            assert!(!AclFilter { host: Some("h"), ..filter }.matches(&entries[0]));
        }
    }
}
