//! Tests of the conversion from Slack's format. In expected texts, `¦` toggles bold and `¬` toggles italics.

use serde_json::json;

use super::*;

fn shown(payload: &Value) -> String {
    render(payload).expect("a text").text.replace(BOLD, "¦").replace(ITALIC, "¬")
}

fn shown_text(text: &str) -> String {
    shown(&json!({"text": text}))
}

#[test]
fn markup_is_converted() {
    for (text, expected) in [
        ("*Alert:* _disk_ **full** *_both_*", "¦Alert:¦ ¬disk¬ ¦full¦ ¦¬both¬¦"),
        ("_node_load1 is high_", "¬node_load1 is high¬"),
        ("**a _é** b_", "¦a _é¦ b_"),
        ("<https://a.test/?a=1&amp;b=2|the *graph*>", "the ¦graph¦ (https://a.test/?a=1&b=2)"),
        ("<https://a.test> <https://b.test|https://b.test>", "https://a.test https://b.test"),
        ("<https://b.test|https://a.test>", "https://a.test (https://b.test)"),
        (r#"<https://a.test/?q={a="b c"}|silence>"#, "silence (https://a.test/?q={a=%22b%20c%22})"),
        ("<https://a.test|load > 3, free <= 5%> > 1", "load > 3, free <= 5% (https://a.test) > 1"),
        ("<https://a.test|graph > shows a > b", "graph (https://a.test) shows a > b"),
        ("<!subteam^sre><!subteam^db>", "@sre @db"),
        (":robot_face:*Done.* (*a*), *b*:c *:fire: d*", "🤖¦Done.¦ (¦a¦), ¦b¦:c ¦🔥 d¦"),
        ("ask<@ann>now ``<!here>``", "ask @ann now ``<!here>``"),
        ("a\x0cb", "a\nb"),
        ("*https://a.test*", "¦https://a.test¦"),
        ("<!here>look <!channel|channel><!everyone>", "@here look @channel @channel"),
        ("<@ann> <@U1|ben> <#C1|ops> <!subteam^S1|@sre> <!date^1^{date}|today>", "@ann @ben #ops @sre today"),
        ("&lt;!channel&gt; &amp;lt; `&amp;lt; &gt;`", "<!channel> &lt; `&lt; >`"),
        (":fire::fire: :white_check_mark: :large_green_circle: :our_logo:", "🔥🔥 ✅ 🟢 :our_logo:"),
        ("see ```*a* &lt;\n  :fire:``` *b*", "see\n```\n*a* <\n  :fire:\n```\n¦b¦"),
        ("\n\na\r\nb\rQUIT\u{2028}c \n", "a\nb\nQUIT\nc"),
        ("\x1b[1;31mERROR\x1b[0m \x1b]0;title\x07\x01ACTION\0\x02 \u{202e}é", "ERROR ACTION é"),
    ] {
        assert_eq!(shown_text(text), expected, "{text:?}");
    }
}

#[test]
fn text_that_only_resembles_markup_is_unchanged() {
    for text in [
        "snake_case_name a*b*c 2 * 3 * 4 __init__ __name__ _private",
        "*/5 * * * * rm *.log /tmp/* ~/a ~/b",
        r#"count(*) + count(*) up{job=~".*",pod=~"a.*"}"#,
        "fe80::a:b:100:1 arn:aws:key:x: 12:100:3 job:up:sum",
        "arn:aws:kms:*:*:key:* user:{1}:lock: ${a}:x:${b} x[:100:] cache/:id:/x",
        "cannot use *v1.Pod as map[string]*[]int",
        "(*Server).Match(db.*)",
        r#"a *on(pod) b{c=~"d.*"}"#,
        "rm *error*.log *-prod-* *old db-*",
        "*a*/*b*",
        "_id and prefix_${name}",
        "<http://a.test returned 500, latency > 3s",
        "<nil> a < b > c <script>alert(1)</script> <!DOCTYPE html> <javascript:alert(1)|x> <> <é>",
        "https://a.test/(_a_)/:fire:/x `*a* <!here> :fire:`",
        "# comment [a](https://a.test) &copy; ``` 👩‍💻",
        "/quit\n\n\tindented",
    ] {
        assert_eq!(shown_text(text), text);
    }
    assert_eq!(shown(&json!({"text": "*a* _b_", "mrkdwn": false})), "*a* _b_");
}

#[test]
fn attachments_show_their_status_title_and_fields() {
    let alertmanager = json!({"channel": "#other", "username": "ann", "attachments": [{
        "title": "[FIRING:1] DiskFull ", "title_link": "http://a.test/#/alerts", "text": "", "footer": "",
        "fallback": "[FIRING:1] DiskFull | http://a.test/#/alerts", "color": "danger",
    }]});
    assert_eq!(shown(&alertmanager), "🔴 ¦[FIRING:1] DiskFull¦ (http://a.test/#/alerts)");
    let grafana = json!({"attachments": [{
        "pretext": "<!here|here>", "title": "[RESOLVED] Load", "text": "**Resolved**\n\nValue: 1\n",
        "color": "#36a64f", "footer": "Grafana", "fields": null,
        "actions": [{"type": "button", "text": "Runbook", "url": "https://a.test"}],
    }]});
    assert_eq!(
        shown(&grafana),
        "@here\n✅ ¦[RESOLVED] Load¦\n¦Resolved¦\n\nValue: 1\nRunbook (https://a.test)\nGrafana"
    );
    let flux = json!({"channel": "", "attachments": [{
        "color": "good", "author_name": "kustomization/apps", "text": "applied",
        "fields": [{"title": "revision", "value": "main"}, {"title": "pods:", "value": 0}, {"value": ["a"]}, 7],
    }]});
    assert_eq!(shown(&flux), "✅ kustomization/apps\napplied\n¦revision:¦ main\n¦pods:¦ 0\n[\"a\"]");
    assert_eq!(shown(&json!({"text": 5, "attachments": {"fallback": "only this"}})), "5\nonly this");
    assert_eq!(shown(&json!({"attachments": [{"color": "f00", "text": "```a```"}]})), "🔴\n```\na\n```");
}

#[test]
fn colours_map_to_the_nearest_status() {
    let colors =
        ["#D63232", "#E01E5A", "#ffa500", "#CACF29", "#2eb886", "#439FE0", "#ccc", "#000000", "é", ""];
    assert_eq!(colors.map(|color| status_emoji(color).unwrap_or("-")).concat(), "🔴🔴🟡🟡✅🔵----");
}

#[test]
fn blocks_replace_the_fallback_text() {
    let plain = |text: &str| json!({"type": "plain_text", "text": text});
    let rich = |kind: &str, text: &str| json!({"type": kind, "elements": [{"type": "text", "text": text}]});
    for (block, expected) in [
        (json!({"type": "header", "text": plain(":fire: *a* <!here>")}), "¦🔥 *a* <!here>¦"),
        (
            json!({"type": "section", "text": {"type": "mrkdwn", "text": "*a*"}, "fields": [plain("b")]}),
            "¦a¦\nb",
        ),
        (
            json!({"type": "context", "elements": [{"type": "image", "alt_text": "i"}, plain("a"), plain("b")]}),
            "a · b",
        ),
        (
            json!({"type": "image", "alt_text": "graph", "image_url": "https://a.test"}),
            "graph (https://a.test)",
        ),
        (json!({"type": "actions", "elements": [{"type": "button", "text": plain("Ack")}]}), "fallback"),
        (json!({"type": "divider"}), "fallback\n────────"),
        (json!({"type": "table", "rows": [[plain("a"), plain("b")]]}), "a | b"),
        (
            json!({"type": "markdown", "text": "## A\n**b** *c* [d](https://a.test)\n```sh\nls\n```"}),
            "¦A¦\n¦b¦ ¬c¬ d (https://a.test)\n```\nls\n```",
        ),
        (
            json!({"type": "rich_text", "elements": [
                {"type": "rich_text_section", "elements": [
                    {"type": "broadcast", "range": "here"},
                    {"type": "text", "text": " *a*", "style": {"bold": true}},
                    {"type": "emoji", "name": "fire"},
                ]},
                {"type": "rich_text_list", "style": "ordered", "elements": [rich("rich_text_section", "b")]},
                rich("rich_text_quote", "c\nd"),
                rich("rich_text_preformatted", "e"),
            ]}),
            "@here¦ *a*¦🔥\n1. b\n> c\n> d\n```\ne\n```",
        ),
    ] {
        assert_eq!(shown(&json!({"text": "fallback", "blocks": [block]})), expected);
    }
}

#[test]
fn a_payload_without_text_is_no_message() {
    for payload in
        [json!({}), json!({"text": " \n\0"}), json!({"text": [], "attachments": [{"color": "good"}]})]
    {
        assert!(render(&payload).is_none(), "{payload}");
    }
}

#[test]
fn a_long_text_is_truncated_visibly() {
    for fits in ["a".repeat(16_000), ["a"; 150].join("\n")] {
        assert_eq!(shown_text(&fits), fits);
        assert_eq!(shown_text(&format!("{fits}\né")), format!("{fits}\n[… truncated: 2 more characters]"));
    }
    assert!(shown_text(&format!("*{}*", "🔥".repeat(5000))).contains("🔥¦\n[… truncated: "));
    assert!(shown_text(&format!("```{}```", "a\n".repeat(500))).contains("a\n```\n[… truncated: "));
    assert!(shown_text(&format!("`{}`", "abcdef ".repeat(3000))).contains(" abcdef`\n[… truncated: "));
}

/// A quadratic lookahead would exceed the test runner's timeout.
#[test]
fn unclosed_markup_takes_linear_time() {
    for unit in ["<", "[a](", " *a", " :a", "<a|[", "*_", "<http://a < ", "&lt;@", "``a`"] {
        let text = unit.repeat(300_000 / unit.len());
        assert!(shown(&json!({"blocks": [{"type": "markdown", "text": text}]})).contains("truncated"));
    }
}
