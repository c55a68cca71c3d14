use super::*;

fn rule(effect: Effect, who: &str, role: Role, on: [&str; 4]) -> Rule {
    Rule::parse(effect, who, role, on).expect("a rule")
}

fn known(name: &str, groups: &[&str]) -> Caller {
    let groups = groups.iter().map(|name| (*name).to_owned()).collect();
    Caller::Known(Arc::new(Principal { name: name.into(), groups, ..Principal::default() }))
}

fn key(name: &str, byte: u8, expires_at: i64) -> ApiKey {
    let expires_at = Millis(expires_at);
    ApiKey { name: name.into(), hash: [byte; 32], created_at: Millis(1), expires_at }
}

fn withdraw(key: &'static str) -> Target<'static> {
    Target::actor("shop", "Bank", key).action("withdraw")
}

#[test]
fn requests_are_denied_by_default() {
    let web = known("key:web", &[]);
    let mut access = Access::default();
    for permission in Permission::ALL {
        assert!(!access.decide(&web, permission, &withdraw("7")).allowed);
        assert!(access.decide(&Caller::Trusted, permission, &withdraw("7")).allowed);
    }
    access
        .add_rule(rule(Effect::Allow, "key:web", Role::Caller, ["shop", "Bank", "", ""]))
        .unwrap();
    assert!(access.check(&web, Permission::Call, &withdraw("7")).is_ok());
    let others = [
        Target::actor("shop", "Bank2", "7").action("withdraw"),
        Target::actor("Shop", "Bank", "7").action("withdraw"),
        Target::system("shop"),
        Target::CLUSTER,
    ];
    for target in others {
        let error = access.check(&web, Permission::Call, &target).expect_err("not allowed");
        assert_eq!(error.kind, ErrorKind::PermissionDenied);
        assert!(error.message.contains("callboard access allow 'key:web' caller"), "{error}");
    }
    assert!(!access.decide(&web, Permission::Operate, &withdraw("7")).allowed);
    assert!(!access.decide(&known("key:web2", &[]), Permission::Call, &withdraw("7")).allowed);
}

#[test]
fn a_permission_error_suggests_a_command_only_if_names_are_shell_safe() {
    let refusal = |name: &str, target: &Target<'_>| {
        let refused = Access::default().check(&known(name, &[]), Permission::Call, target);
        refused.expect_err("no rule").message
    };
    let commands = [
        (withdraw("7"), "caller 'Bank/7' --system 'shop'"),
        (Target::keys("shop", "Bank", "eu-"), "caller 'Bank/eu-*' --system 'shop'"),
        (Target::of_type("shop", "Bank"), "caller 'Bank' --system 'shop'"),
        (Target::system("shop"), "caller '*' --system 'shop'"),
        (Target::CLUSTER, "caller --everywhere"),
    ];
    for (target, command) in commands {
        let text = refusal("key:web", &target);
        assert!(text.ends_with(&format!("callboard access allow 'key:web' {command}")), "{text}");
    }
    for name in ["*", "jwt:'; reboot; '", "jwt:a\nb", "jwt:\u{202e}a"] {
        let text = refusal(name, &withdraw("7"));
        assert!(text.ends_with("`callboard access allow`"), "{text}");
    }
    let text = refusal("key:web", &Target::actor("shop", "Bank", "o'neil"));
    assert!(text.ends_with("`callboard access allow`"), "{text}");
}

#[test]
fn a_deny_rule_takes_precedence_in_any_order() {
    let allow = rule(Effect::Allow, "*", Role::Caller, ["", "", "", ""]);
    let deny =
        rule(Effect::Deny, "group:trainees", Role::Caller, ["shop", "Bank", "vip-*", "withdraw"]);
    let trainee = known("jwt:eve", &["group:trainees"]);
    for rules in [[allow.clone(), deny.clone()], [deny.clone(), allow]] {
        let access = Access::new(Vec::new(), rules.into());
        let decision = access.decide(&trainee, Permission::Call, &withdraw("vip-1"));
        assert_eq!((decision.allowed, decision.by.as_deref()), (false, Some(&deny)));
        assert!(access.decide(&trainee, Permission::Call, &withdraw("vip")).allowed);
        assert!(
            access.decide(&known("jwt:ann", &[]), Permission::Call, &withdraw("vip-1")).allowed
        );
    }
}

#[test]
fn a_wildcard_matches_anonymous_callers_only_in_deny_rules() {
    let given = rule(Effect::Allow, "*", Role::Caller, ["", "", "", ""]);
    let mut access = Access::new(vec![], vec![given]);
    let may = |access: &Access, who: &Caller| {
        access.decide(who, Permission::Call, &withdraw("1")).allowed
    };
    assert!(may(&access, &known("jwt:ann", &[])) && !may(&access, &Caller::anonymous()));
    let named = rule(Effect::Allow, "anonymous", Role::Caller, ["", "", "", ""]);
    access.add_rule(named).expect("a rule");
    assert!(may(&access, &Caller::anonymous()));
    access.add_rule(rule(Effect::Deny, "*", Role::Caller, ["", "", "", ""])).expect("a rule");
    assert!(!may(&access, &Caller::anonymous()));
}

#[test]
fn a_prefix_target_must_be_fully_allowed_and_not_partly_denied() {
    let allow = rule(Effect::Allow, "key:ops", Role::Viewer, ["shop", "Cart", "eu-*", ""]);
    let mut access = Access::new(Vec::new(), vec![allow]);
    let ops = known("key:ops", &[]);
    let may = |access: &Access, start| {
        access.decide(&ops, Permission::View, &Target::keys("shop", "Cart", start)).allowed
    };
    assert!(may(&access, "eu-") && may(&access, "eu-7"));
    assert!(!may(&access, "") && !may(&access, "eu") && !may(&access, "us-"));
    access
        .add_rule(rule(Effect::Deny, "key:ops", Role::Viewer, ["shop", "Cart", "eu-7", ""]))
        .unwrap();
    assert!(!may(&access, "eu-") && !may(&access, "eu-7"), "eu-7 is among them");
    assert!(may(&access, "eu-8"));
}

#[test]
fn rules_match_a_named_actor_with_or_without_its_key() {
    let deny = rule(Effect::Deny, "*", Role::Caller, ["", "Ledger", "Ledger", ""]);
    let allow = rule(Effect::Allow, "*", Role::Caller, ["", "", "", ""]);
    let access = Access::new(Vec::new(), vec![deny, allow]);
    for key in ["", "Ledger"] {
        let target = Target::actor("default", "Ledger", key).action("pay");
        assert!(!access.decide(&known("key:a", &[]), Permission::Call, &target).allowed);
    }
}

#[test]
fn revoking_a_key_removes_its_rules_and_reusing_the_name_does_not_restore_it() {
    let mut access = Access::default();
    assert!(access.add_key(key("web", 1, 0)).unwrap());
    assert!(!access.add_key(key("web", 1, 0)).unwrap(), "a repetition");
    access.add_key(key("web", 2, 0)).expect_err("the name is taken");
    access.add_rule(rule(Effect::Allow, "key:web", Role::Caller, ["", "", "", ""])).unwrap();
    let holder = Caller::Known(access.principal_for_key(&[1; 32]).expect("the key exists"));
    assert!(access.check_credentials(&holder, Millis(5)).is_ok());
    assert!(access.principal_for_key(&[2; 32]).is_none());

    assert!(access.remove_key("web") && !access.remove_key("web"));
    access.add_key(key("web", 3, 0)).unwrap();
    let error = access.check_credentials(&holder, Millis(5)).expect_err("revoked");
    assert_eq!(error.kind, ErrorKind::Unauthenticated);
    assert_eq!(access.rules().count(), 0);
}

#[test]
fn a_key_expires() {
    let mut access = Access::default();
    access.add_key(key("web", 1, 100)).unwrap();
    let holder = Caller::Known(access.principal_for_key(&[1; 32]).expect("the key exists"));
    assert!(access.check_credentials(&holder, Millis(99)).is_ok());
    access.check_credentials(&holder, Millis(100)).expect_err("expired");
}

#[test]
fn invalid_rules_are_rejected() {
    for on in [["a*b", "", "", ""], ["", "x\0", "", ""], ["", "", "**", ""]] {
        Rule::parse(Effect::Allow, "key:a", Role::Caller, on).expect_err("invalid pattern");
    }
    for who in ["web", "KEY:web", "user:web", "admin-key", "anonymouse"] {
        Rule::parse(Effect::Allow, who, Role::Caller, ["", "", "", ""]).expect_err(who);
    }
    Rule::parse(Effect::Allow, "", Role::Caller, ["", "", "", ""]).expect_err("no principal");
    Rule::parse(Effect::Allow, "key:a", Role::Viewer, ["", "", "", "add"]).expect_err("no action");
}

#[test]
fn an_operator_can_do_what_viewers_and_callers_can_and_only_an_admin_all() {
    let may = |role: Role| Permission::ALL.map(|permission| role.has(permission));
    assert_eq!(may(Role::Operator), [true, true, true, true, false, true, true, false]);
    assert_eq!(may(Role::Admin), [true; 8]);
    for role in Role::ALL {
        assert_eq!(Role::named(role.name()), Some(role));
    }
    for permission in Permission::ALL {
        assert!(permission.role().has(permission));
    }
}

#[test]
fn has_within_needs_one_allow_rule_and_no_deny_rule_for_the_whole_system() {
    let web = known("key:web", &[]);
    let allow = rule(Effect::Allow, "key:web", Role::Caller, ["shop", "Cart", "eu-*", "add"]);
    let mut access = Access::new(Vec::new(), vec![allow]);
    let home = |access: &Access, permission, system| access.has_within(&web, permission, system);
    assert!(home(&access, Permission::Call, "shop"));
    assert!(!home(&access, Permission::View, "shop") && !home(&access, Permission::Call, "bank"));
    for (actor_type, at_home) in [("Till", true), ("", false)] {
        let deny = rule(Effect::Deny, "key:*", Role::Caller, ["shop", actor_type, "", ""]);
        access.add_rule(deny).unwrap();
        assert_eq!(home(&access, Permission::Call, "shop"), at_home, "{actor_type}");
    }
    assert!(access.has_within(&Caller::Trusted, Permission::Admin, "shop"));
}

fn with_claims(name: &str, claims: &[(&str, Claim)]) -> Caller {
    let claims = claims.iter().map(|(name, claim)| ((*name).to_owned(), claim.clone()));
    let claims = Arc::new(Claims(claims.collect()));
    Caller::Known(Arc::new(Principal { name: name.into(), claims, ..Principal::default() }))
}

fn may_call(rules: &[Rule], caller: &Caller, key: &str) -> bool {
    let target = Target::actor("shop", "Cart", key).action("add");
    Access::new(Vec::new(), rules.to_vec()).decide(caller, Permission::Call, &target).allowed
}

fn carts(effect: Effect, key: &str) -> Rule {
    rule(effect, "*", Role::Caller, ["shop", "Cart", key, ""])
}

#[test]
fn a_placeholder_matches_only_the_callers_own_value() {
    let orgs = Claim::Texts(vec!["acme".into(), "beta".into()]);
    let claims = [("orgs", orgs), ("empty", Claim::Text(String::new())), ("flag", Claim::Other)];
    let al = with_claims("jwt:al", &claims);
    let cases = [
        ("{subject}", &al, &["al"][..], &["alice", "a", "Al", "{subject}"][..]),
        ("{subject}-cart", &al, &["al-cart"], &["al-cart2", "bob-cart", "-cart"]),
        ("u:{subject}:*", &al, &["u:al:", "u:al:1:2"], &["u:al", "u:alice:1", "al:1"]),
        ("{claim:orgs}/{subject}", &al, &["acme/al", "beta/al"], &["acme/bob", "gamma/al"]),
        ("{claim:missing}", &al, &[], &["al", "null", "{claim:missing}"]),
        ("x{claim:empty}", &al, &[], &["x"]),
        ("{claim:flag}", &al, &[], &["true"]),
        ("{other}", &al, &["{other}"], &["al"]),
        ("{subject}", &known("jwt:*", &[]), &["*"], &["al"]),
        ("{subject}", &known("jwt:auth0|a:1", &[]), &["auth0|a:1"], &["auth0|a"]),
        ("{subject}:*", &known("jwt:al:x", &[]), &[], &["al:x:1", "al:x"]),
    ];
    for (pattern, caller, allowed, denied) in cases {
        let rules = [carts(Effect::Allow, pattern)];
        assert_eq!(rules[0].key.to_string(), pattern);
        allowed.iter().for_each(|key| assert!(may_call(&rules, caller, key), "{pattern} {key}"));
        denied.iter().for_each(|key| assert!(!may_call(&rules, caller, key), "{pattern} {key}"));
    }
    let anonymous = rule(Effect::Allow, ANONYMOUS, Role::Caller, ["shop", "Cart", "{subject}", ""]);
    assert!(!may_call(&[anonymous], &Caller::anonymous(), ANONYMOUS));
}

#[test]
fn a_deny_rule_applies_to_all_values_if_the_caller_lacks_its_claim() {
    let rules = [carts(Effect::Allow, ""), carts(Effect::Deny, "org-{claim:org}")];
    let member = with_claims("jwt:al", &[("org", Claim::Integers(vec!["7".into()]))]);
    assert!(!may_call(&rules, &member, "org-7") && may_call(&rules, &member, "org-8"));
    let stranger = known("jwt:bob", &[]);
    assert!(!may_call(&rules, &stranger, "org-8") && may_call(&rules, &stranger, "other"));
}

#[test]
fn a_listing_needs_a_prefix_inside_the_callers_own_keys() {
    let own =
        rule(Effect::Allow, "jwt:*", Role::Viewer, ["{claim:org}", "Cart", "{subject}:*", ""]);
    let access = Access::new(Vec::new(), vec![own]);
    let al = with_claims("jwt:al", &[("org", Claim::Text("shop".into()))]);
    let lists = |system, prefix| {
        access.decide(&al, Permission::View, &Target::keys(system, "Cart", prefix)).allowed
    };
    assert!(lists("shop", "al:") && lists("shop", "al:2"));
    assert!(!lists("shop", "al") && !lists("shop", "") && !lists("bank", "al:"));
    assert!(access.has_within(&al, Permission::View, "shop"));
    assert!(!access.has_within(&al, Permission::View, "bank"));
}

#[test]
fn rules_of_earlier_releases_keep_their_meaning() {
    let stored = |role, on| Rule::literal(Effect::Allow, "jwt:*", role, on).expect("a rule");
    let braces = stored(Role::Caller, ["shop", "Cart", "{subject}", ""]);
    assert!(braces.is_literal() && !braces.is_extended());
    let al = known("jwt:al", &[]);
    assert!(may_call(std::slice::from_ref(&braces), &al, "{subject}"));
    assert!(!may_call(&[braces], &al, "al"));

    let on_channel = |rules: Vec<Rule>| {
        let access = Access::new(Vec::new(), rules);
        let bids = Target::of_type("shop", "#bids");
        [Permission::Publish, Permission::Subscribe].map(|it| access.decide(&al, it, &bids).allowed)
    };
    let caller = stored(Role::Caller, ["shop", "", "", ""]);
    assert_eq!(on_channel(vec![caller.clone()]), [true, true]);
    assert_eq!(on_channel(vec![stored(Role::Caller, ["shop", "", "", "publish"])]), [false; 2]);
    assert_eq!(
        on_channel(vec![stored(Role::Caller, ["shop", "#bids", "", "publish"])]),
        [false; 2]
    );

    let bids = |effect, role, action| rule(effect, "jwt:*", role, ["shop", "#bids", "", action]);
    assert_eq!(on_channel(vec![bids(Effect::Allow, Role::Subscriber, "")]), [false, true]);
    assert_eq!(on_channel(vec![bids(Effect::Allow, Role::Caller, "publish")]), [true, false]);
    assert_eq!(on_channel(vec![caller, bids(Effect::Deny, Role::Publisher, "")]), [false, true]);
}

#[test]
fn ambiguous_placeholders_and_misplaced_roles_are_refused() {
    let refused = [
        ("jwt:*", Role::Caller, ["", "Cart", "{subject}*", ""], "separator"),
        ("jwt:*", Role::Caller, ["", "Cart", "{subject}{claim:a}", ""], "separator"),
        ("jwt:*", Role::Caller, ["", "Cart", "{claim:}", ""], "without a name"),
        ("jwt:*", Role::Caller, ["", "Cart", "\0subject\0", ""], "NUL"),
        ("jwt:*", Role::Caller, ["", "Cart", "", "{subject}"], "cannot have a placeholder"),
        ("jwt:{subject}", Role::Caller, ["", "", "", ""], "cannot have a placeholder"),
        ("jwt:*", Role::Subscriber, ["", "bids", "", ""], "#NAME"),
    ];
    for (who, role, on, cause) in refused {
        let error = Rule::parse(Effect::Allow, who, role, on).expect_err(cause);
        assert!(error.message.contains(cause), "{error}");
    }
}

#[test]
fn wildcards_do_not_grant_the_actors_of_connectors() {
    let registry = Target::actor("callboard.connect", "Registry", "").action("apply");
    let cursor = Target::actor("shop", "callboard.connect.Cursor", "orders").action("commit");
    let may = |access: &Access, permission, target| {
        access.decide(&known("key:a", &[]), permission, target).allowed
    };
    let mut access = Access::default();
    for role in [Role::Operator, Role::Host] {
        access.add_rule(rule(Effect::Allow, "key:a", role, ["*", "", "", ""])).unwrap();
    }
    for permission in [Permission::Call, Permission::Schedule, Permission::Host] {
        assert!(!may(&access, permission, &registry) && !may(&access, permission, &cursor));
    }
    assert!(!may(&access, Permission::Operate, &registry));
    assert!(
        may(&access, Permission::View, &registry) && may(&access, Permission::Operate, &cursor)
    );

    let named = ["callboard.connect", "", "", ""];
    access.add_rule(rule(Effect::Allow, "key:a", Role::Host, named)).unwrap();
    assert!(may(&access, Permission::Call, &cursor) && !may(&access, Permission::Call, &registry));
    access.add_rule(rule(Effect::Allow, "key:a", Role::Admin, ["*", "", "", ""])).unwrap();
    assert!(may(&access, Permission::Call, &registry));
}
