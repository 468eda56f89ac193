//! The operations, resource types, pattern types and permission types of ACLs, with Kafka's codes and names.

/// Kafka's `AclOperation`.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum Operation {
    All = 2,
    Read = 3,
    Write = 4,
    Create = 5,
    Delete = 6,
    Alter = 7,
    Describe = 8,
    ClusterAction = 9,
    DescribeConfigs = 10,
    AlterConfigs = 11,
    IdempotentWrite = 12,
    CreateTokens = 13,
    DescribeTokens = 14,
    TwoPhaseCommit = 15,
}

impl Operation {
    pub const EACH: [Operation; 14] = [
        Operation::All,
        Operation::Read,
        Operation::Write,
        Operation::Create,
        Operation::Delete,
        Operation::Alter,
        Operation::Describe,
        Operation::ClusterAction,
        Operation::DescribeConfigs,
        Operation::AlterConfigs,
        Operation::IdempotentWrite,
        Operation::CreateTokens,
        Operation::DescribeTokens,
        Operation::TwoPhaseCommit,
    ];

    pub fn code(self) -> i8 {
        self as i8
    }

    pub fn of(code: i8) -> Option<Self> {
        Self::EACH.into_iter().find(|operation| operation.code() == code)
    }

    /// The name that Kafka's authorizer writes into its log.
    pub fn name(self) -> &'static str {
        match self {
            Operation::All => "ALL",
            Operation::Read => "READ",
            Operation::Write => "WRITE",
            Operation::Create => "CREATE",
            Operation::Delete => "DELETE",
            Operation::Alter => "ALTER",
            Operation::Describe => "DESCRIBE",
            Operation::ClusterAction => "CLUSTER_ACTION",
            Operation::DescribeConfigs => "DESCRIBE_CONFIGS",
            Operation::AlterConfigs => "ALTER_CONFIGS",
            Operation::IdempotentWrite => "IDEMPOTENT_WRITE",
            Operation::CreateTokens => "CREATE_TOKENS",
            Operation::DescribeTokens => "DESCRIBE_TOKENS",
            Operation::TwoPhaseCommit => "TWO_PHASE_COMMIT",
        }
    }

    /// Whether an ACL that allows `self` also allows `other` (`StandardAuthorizerData.findResult`). Not for denials.
    pub fn implies(self, other: Operation) -> bool {
        use Operation::{All, Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
        self == other
            || match other {
                Describe => matches!(self, All | Alter | Delete | Read | Write),
                DescribeConfigs => matches!(self, All | AlterConfigs),
                _ => self == All,
            }
    }
}

/// The types of resources that an ACL can apply to (Kafka's `ResourceType`).
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum ResourceType {
    Topic = 2,
    Group = 3,
    Cluster = 4,
    TransactionalId = 5,
    DelegationToken = 6,
    User = 7,
}

impl ResourceType {
    pub const EACH: [ResourceType; 6] = [
        ResourceType::Topic,
        ResourceType::Group,
        ResourceType::Cluster,
        ResourceType::TransactionalId,
        ResourceType::DelegationToken,
        ResourceType::User,
    ];

    pub fn code(self) -> i8 {
        self as i8
    }

    pub fn of(code: i8) -> Option<Self> {
        Self::EACH.into_iter().find(|one| one.code() == code)
    }

    /// The operations that ACLs on this resource type support (`AclEntry.supportedOperations`), ordered by code.
    pub fn operations(self) -> &'static [Operation] {
        use Operation::{
            Alter, AlterConfigs, ClusterAction, Create, CreateTokens, Delete, Describe, DescribeConfigs,
            DescribeTokens, IdempotentWrite, Read, TwoPhaseCommit, Write,
        };
        match self {
            ResourceType::Topic => &[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs],
            ResourceType::Group => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
            ResourceType::Cluster => {
                &[Create, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite]
            }
            ResourceType::TransactionalId => &[Write, Describe, TwoPhaseCommit],
            ResourceType::DelegationToken => &[Describe],
            ResourceType::User => &[CreateTokens, DescribeTokens],
        }
    }
}

/// How an ACL matches resource names (Kafka's `PatternType`, without the values that only filters use).
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum PatternType {
    /// The ACL applies to the resource with exactly this name, or to all resources if the name is [`ANY_NAME`].
    Literal = 3,
    /// The ACL applies to all resources whose names start with this prefix.
    Prefixed = 4,
}

impl PatternType {
    pub fn code(self) -> i8 {
        self as i8
    }

    pub fn of(code: i8) -> Option<Self> {
        [PatternType::Literal, PatternType::Prefixed].into_iter().find(|one| one.code() == code)
    }
}

/// Kafka's `AclPermissionType`.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum Permission {
    Deny = 2,
    Allow = 3,
}

impl Permission {
    pub fn code(self) -> i8 {
        self as i8
    }

    pub fn of(code: i8) -> Option<Self> {
        [Permission::Deny, Permission::Allow].into_iter().find(|one| one.code() == code)
    }
}

/// The ACL wildcard, which matches any resource name or any host.
pub const ANY_NAME: &str = "*";
/// The fixed name of the cluster resource in ACLs.
pub const CLUSTER_NAME: &str = "kafka-cluster";
/// The wildcard principal in ACLs. It also matches principals whose type is not `User`.
pub const ANY_PRINCIPAL: &str = "User:*";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_lead_back() {
        assert!(Operation::EACH.into_iter().all(|one| Operation::of(one.code()) == Some(one)));
        assert!(ResourceType::EACH.into_iter().all(|one| ResourceType::of(one.code()) == Some(one)));
        assert_eq!(
            (Operation::of(1), ResourceType::of(8), PatternType::of(2), Permission::of(0)),
            (None, None, None, None)
        );
    }

    #[test]
    fn whoever_may_change_something_may_see_it() {
        for (held, wanted, is_enough) in [
            (Operation::Read, Operation::Describe, true),
            (Operation::Create, Operation::Describe, false),
            (Operation::AlterConfigs, Operation::DescribeConfigs, true),
            (Operation::Describe, Operation::DescribeConfigs, false),
            (Operation::All, Operation::TwoPhaseCommit, true),
            (Operation::Write, Operation::Read, false),
        ] {
            assert_eq!(held.implies(wanted), is_enough, "{held:?} {wanted:?}");
        }
    }
}
