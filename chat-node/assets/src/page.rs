//! Rewrites the HTML page so that it loads bundles instead of source files.
//!
//! The rewritten elements must each have their own line, and exactly the form of the constants below.

use crate::{Asset, Error, Sources, asset::content_hash, script};

pub(crate) const PATH: &str = "index.html";

/// The text before and after the URL in an element.
struct Element(&'static str, &'static str);

/// A module is bundled with the modules that it imports.
const MODULE: Element = Element(r#"<script type="module" src=""#, r#""></script>"#);
/// A classic script is inlined, so that it runs even if no other file can be loaded.
const CLASSIC_SCRIPT: Element = Element(r#"<script src=""#, r#""></script>"#);
/// All style sheets are concatenated, and take the place of the first one.
const STYLE_SHEET: Element = Element(r#"<link rel="stylesheet" href=""#, r#"">"#);

impl Element {
    fn parse<'a>(&self, line: &'a str) -> Option<&'a str> {
        line.strip_prefix(self.0)?.strip_suffix(self.1).filter(|url| !url.contains('"'))
    }

    fn linking_to(&self, asset: &Asset) -> String {
        [self.0, asset.relative_url(), self.1].concat()
    }
}

pub(crate) struct Page {
    pub(crate) html: String,
    pub(crate) version: String,
    pub(crate) inline_scripts: Vec<String>,
    pub(crate) bundles: Vec<Asset>,
}

pub(crate) fn build(sources: &Sources) -> Result<Page, Error> {
    let source = sources.text(PATH)?;
    let style_sheets = source.lines().filter_map(|line| STYLE_SHEET.parse(line.trim()));
    let styles = style_sheets.map(|path| read_style_sheet(sources, path)).collect::<Result<Vec<_>, _>>()?;
    let mut unlinked_styles = Some(Asset::versioned("style", "css", styles.join("\n").into()));

    let mut html = String::new();
    let mut inline_scripts = Vec::new();
    let mut bundles = Vec::new();
    for (index, line) in source.lines().enumerate() {
        let element = line.trim();
        if let Some(path) = MODULE.parse(element) {
            let bundle =
                Asset::versioned(path.trim_end_matches(".js"), "js", script::bundle(sources, path)?.into());
            html += &MODULE.linking_to(&bundle);
            bundles.push(bundle);
        } else if let Some(path) = CLASSIC_SCRIPT.parse(element) {
            let code = inline_script(sources, path)?;
            html += &format!("<script>{code}</script>");
            inline_scripts.push(code);
        } else if STYLE_SHEET.parse(element).is_some() {
            let Some(bundle) = unlinked_styles.take() else { continue };
            html += &STYLE_SHEET.linking_to(&bundle);
            bundles.push(bundle);
        } else if element.contains("<script") || (element.contains("<link") && element.contains("stylesheet"))
        {
            let forms =
                [MODULE, CLASSIC_SCRIPT, STYLE_SHEET].map(|form| format!("`{}FILE{}`", form.0, form.1));
            let problem =
                format!("this element cannot be bundled. Write one of {} on a line", forms.join(", "));
            return Err(Error::at_line(PATH, index + 1, problem));
        } else {
            html += line;
        }
        html.push('\n');
    }

    // The version is computed first, so that a release with an unchanged client does not ask users to reload.
    let version = content_hash(html.as_bytes());
    let html = fill_meta(&html, "client-version", &version)?;
    let html = fill_meta(&html, "release", env!("CARGO_PKG_VERSION"))?;
    Ok(Page { html, version, inline_scripts, bundles })
}

/// Sets the content of an empty `meta` element.
fn fill_meta(html: &str, name: &str, content: &str) -> Result<String, Error> {
    let element = |content| format!(r#"<meta name="{name}" content="{content}">"#);
    let placeholder = element("");
    if !html.contains(&placeholder) {
        return Err(Error::in_file(PATH, format!("the page needs the element `{placeholder}`")));
    }
    Ok(html.replace(&placeholder, &element(content)))
}

fn read_style_sheet<'a>(sources: &'a Sources, path: &str) -> Result<&'a str, Error> {
    let text = sources.text(path)?;
    let problem = "`url()` and `@import` are not supported, because the bundle is in another directory. Refer to \
        the file from index.html";
    match text.lines().position(|line| line.contains("url(") || line.contains("@import")) {
        Some(index) => Err(Error::at_line(path, index + 1, problem)),
        None => Ok(text),
    }
}

fn inline_script(sources: &Sources, path: &str) -> Result<String, Error> {
    // An HTML parser converts line endings before the browser computes the script's hash.
    let code = script::bundle(sources, path)?.replace("\r\n", "\n");
    if code.to_ascii_lowercase().contains("</script") || code.contains("<!--") {
        return Err(Error::in_file(
            path,
            "an inline script cannot contain `</script` or `<!--`. Write `<` as `\\x3c`",
        ));
    }
    Ok(format!("'use strict';\n{code}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILES: [(&str, &str); 6] = [
        (
            PATH,
            r#"<meta name="client-version" content=""><meta name="release" content="">
            <script src="early.js"></script>
            <link rel="stylesheet" href="a.css">
            <link rel="stylesheet" href="b.css">
            <script type="module" src="main.js"></script>"#,
        ),
        ("early.js", "early();"),
        ("a.css", "a {}"),
        ("b.css", "b {}"),
        ("main.js", "import './imported.js';"),
        ("imported.js", "imported();"),
    ];

    fn build_with(changed_file: (&str, &str)) -> Result<Page, Error> {
        build(&Sources::from_texts(&[&FILES[..], &[changed_file]].concat()))
    }

    #[test]
    fn the_page_links_to_one_style_sheet_and_one_script() {
        let page = build(&Sources::from_texts(&FILES)).unwrap();
        let [styles, script] = &page.bundles[..] else { panic!("not two bundles") };
        assert_eq!(styles.body, b"a {}\nb {}");
        let expected = format!(
            "<meta name=\"client-version\" content=\"{}\"><meta name=\"release\" content=\"{}\">\n\
            <script>'use strict';\n// early.js\n{{\nearly();\n}}\n</script>\n\
            <link rel=\"stylesheet\" href=\"assets/style-{}.css\">\n\
            <script type=\"module\" src=\"assets/main-{}.js\"></script>\n",
            page.version,
            env!("CARGO_PKG_VERSION"),
            styles.hash,
            script.hash,
        );
        assert_eq!(page.html, expected);
    }

    #[test]
    fn the_version_changes_with_everything_except_comments_and_unused_files() {
        let original = build(&Sources::from_texts(&FILES)).unwrap().version;
        let longer_page = format!("{}\n<p>", FILES[0].1);
        for file in [(PATH, &*longer_page), ("early.js", "a();"), ("b.css", "p {}"), ("imported.js", "a();")]
        {
            assert_ne!(build_with(file).unwrap().version, original, "{file:?}");
        }
        for file in [("imported.js", "// A comment.\nimported();"), ("README.md", "Text")] {
            assert_eq!(build_with(file).unwrap().version, original, "{file:?}");
        }
    }

    #[test]
    fn what_cannot_be_bundled_is_reported() {
        for (file, expected) in [
            (
                (PATH, "\n<script defer src=\"main.js\"></script>"),
                "index.html:2: this element cannot be bundled",
            ),
            ((PATH, r#"<link rel="stylesheet" href="a.css" media="print">"#), "index.html:1: this element"),
            ((PATH, r#"<link rel="stylesheet" href="c.css">"#), "c.css: the file does not exist"),
            ((PATH, "<p>"), "index.html: the page needs the element"),
            (("b.css", "\nb { background: url(b.png) }"), "b.css:2: `url()` and `@import` are not supported"),
            (("early.js", "write('</SCRIPT>');"), "early.js: an inline script cannot contain"),
        ] {
            let error = build_with(file).err().expect(expected).to_string();
            assert!(error.starts_with(expected), "{error}");
        }
    }
}
