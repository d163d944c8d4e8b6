//! Tests of the channel mode `H` with lines that are too long for `restricted-broadcasts.irc`.

use chat_protocol::wire_sizes::MAX_CLIENT_TAG_DATA_BYTES;

use crate::harness::run_script;

#[test]
fn large_client_tags_do_not_bypass_the_restriction() {
    let padding = "x".repeat(MAX_CLIENT_TAG_DATA_BYTES - "+padding=".len());
    let script = format!(
        "@register ann message-tags\n\
         @register ben message-tags\n\
         ann> JOIN #ops\n\
         ann> MODE #ops +H\n\
         ben> JOIN #ops\n\
         @clear\n\
         ben> @+padding={padding} PRIVMSG #ops :@here\n\
         ann< @msgid={{msgid}};+chatroom.dev/no-broadcast :ben!~ben@ben.example PRIVMSG #ops :@here"
    );
    run_script(&script, 1).unwrap();
}
