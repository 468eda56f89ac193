//! The options that choose a link's topics, groups and other settings.
use clap::Args;
use config_keys::{Unit, with_suffix};
use env::collections::Collect;
use private_api::links::{LinkChange, LinkSettings, NamePatterns, SourceCluster};

#[derive(Args, Debug)]
pub struct CreationArgs {
    #[command(flatten)]
    pub settings: SettingsArgs,

    /// Go on although the source may use the ids of producers here; restart those before the source's producers move
    #[arg(long)]
    accept_shared_producer_ids: bool,
}

#[derive(Args, Debug)]
pub struct SettingsArgs {
    #[command(flatten)]
    patterns: PatternArgs,

    /// Keep the ACLs equal to the source's, except those of the cluster resource
    #[arg(long)]
    pub acls: bool,

    /// Go on without the source's topic of schemas, although the registry here may have other schemas under the same ids
    #[arg(long)]
    own_schemas: bool,

    /// Most bytes a second that each broker fetches from the source, such as 50MiB
    #[arg(long, value_name = "SIZE", value_parser = rate)]
    rate: Option<u64>,

    /// Replication factor of new mirrors [default: that of the source topic]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,

    /// Local config of new mirrors, such as min.insync.replicas=2; repeatable
    #[arg(long, value_name = "KEY=VALUE", value_parser = crate::config::pair)]
    set: Vec<(String, String)>,
}

#[derive(Args, Debug)]
pub struct PatternArgs {
    /// Topics whose whole name matches; repeatable [default: .*]
    #[arg(long, value_name = "REGEX")]
    topics: Vec<String>,

    /// Leave these topics out; repeatable, and '' leaves none out
    #[arg(long, value_name = "REGEX")]
    exclude_topics: Vec<String>,

    /// Groups whose whole id matches; repeatable, and '' matches none [default: .*]
    #[arg(long, value_name = "REGEX")]
    groups: Vec<String>,

    /// Leave these groups out; repeatable, and '' leaves none out
    #[arg(long, value_name = "REGEX")]
    exclude_groups: Vec<String>,
}

impl CreationArgs {
    pub fn change(&self, settings: LinkSettings, source: SourceCluster) -> LinkChange {
        LinkChange::Create { settings, source, accepts_shared_producer_ids: self.accept_shared_producer_ids }
    }
}

impl SettingsArgs {
    /// Returns the earlier settings, or the defaults, with each given option in the place of its value.
    pub fn applied_to(&self, earlier: Option<LinkSettings>) -> LinkSettings {
        let mut settings = self.patterns.applied_to(earlier);
        settings.copies_acls |= self.acls;
        settings.has_own_schemas |= self.own_schemas;
        settings.bytes_per_second_max = self.rate.or(settings.bytes_per_second_max);
        settings.replication_factor = self.replication_factor.or(settings.replication_factor);
        if !self.set.is_empty() {
            settings.topic_configs = self.set.iter().cloned().collect_map();
        }
        settings
    }
}

impl PatternArgs {
    pub fn is_given(&self) -> bool {
        [&self.topics, &self.exclude_topics, &self.groups, &self.exclude_groups].iter().any(|given| !given.is_empty())
    }

    pub fn applied_to(&self, earlier: Option<LinkSettings>) -> LinkSettings {
        let all = || NamePatterns { included: vec![".*".to_owned()], excluded: Vec::new() };
        let mut settings =
            earlier.unwrap_or_else(|| LinkSettings { topics: all(), groups: all(), ..Default::default() });

        let lists = [
            (&self.topics, &mut settings.topics.included),
            (&self.exclude_topics, &mut settings.topics.excluded),
            (&self.groups, &mut settings.groups.included),
            (&self.exclude_groups, &mut settings.groups.excluded),
        ];
        for (given, patterns) in lists.into_iter().filter(|(given, _)| !given.is_empty()) {
            *patterns = given.iter().filter(|pattern| !pattern.is_empty()).cloned().collect();
        }
        settings
    }
}

/// Describes the settings as in "topics `.*` and groups `a.*` except `ab`, ACLs".
pub fn describe(settings: &LinkSettings, has_promoted: bool) -> String {
    let mut parts = vec![describe_selection(settings)];
    let acls = if has_promoted { "no ACLs since the first promotion" } else { "ACLs" };
    parts.extend(settings.copies_acls.then(|| acls.to_owned()));
    parts.extend(settings.has_own_schemas.then(|| "own schemas".to_owned()));
    parts.extend(settings.bytes_per_second_max.map(|rate| format!("at most {}/s", crate::size(rate))));
    parts.extend(settings.replication_factor.map(|factor| format!("replication factor {factor}")));
    parts.extend(settings.topic_configs.iter().map(|(key, value)| format!("{key}={value}")));
    parts.join(", ")
}

pub fn describe_selection(settings: &LinkSettings) -> String {
    format!("{} and {}", describe_patterns("topics", &settings.topics), describe_patterns("groups", &settings.groups))
}

fn describe_patterns(noun: &str, patterns: &NamePatterns) -> String {
    let (included, excluded) = (patterns.included.join("` `"), patterns.excluded.join("` `"));
    match (included.is_empty(), excluded.is_empty()) {
        (true, _) => format!("no {noun}"),
        (false, true) => format!("{noun} `{included}`"),
        (false, false) => format!("{noun} `{included}` except `{excluded}`"),
    }
}

fn rate(text: &str) -> Result<u64, String> {
    let bytes = text.parse().ok().or_else(|| u64::try_from(with_suffix(text, Unit::Bytes)?).ok());
    bytes.filter(|bytes| *bytes > 0).ok_or_else(|| format!("`{text}` is not a size above 0, such as 1000000 or 50MiB"))
}
