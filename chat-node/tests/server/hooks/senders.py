"""Posts to a hook with slack-sdk and Apprise. The arguments are the node's web address and the token."""

import sys

from apprise import Apprise
from slack_sdk.models.attachments import Attachment, AttachmentField
from slack_sdk.models.blocks import HeaderBlock, SectionBlock
from slack_sdk.webhook import WebhookClient

address, token = sys.argv[1:]
client = WebhookClient(f"http://{address}/hooks/{token}")
blocks = [HeaderBlock(text="Deployed"), SectionBlock(text="<https://ci.test/1|v1.2>")]
fields = [AttachmentField(title="host", value="db_1")]
for response in [
    client.send(text="Grüße 🔥"),
    client.send(text="fallback", blocks=blocks),
    client.send(attachments=[Attachment(title="DiskFull", text="95% used", color="danger", fields=fields)]),
]:
    assert (response.status_code, response.body) == (200, "ok"), response.body

# Apprise's slack:// has a fixed host, whereas mmost:// posts to /hooks/TOKEN on any host.
assert Apprise(f"mmost://{address}/{token}").notify(title="Backup", body="finished in 3 s")
assert not Apprise(f"mmost://{address}/wrong").notify(body="rejected")
