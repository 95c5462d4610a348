/* webhook.h - posts a text to a chat, as {"text": ...}. Slack's incoming webhooks take that, and so
 * do those of Mattermost and Google Chat. The URL is a secret, so no error quotes it. */
#pragma once

#include <gossamer/base/buf.h>

/* Does the file have an HTTP or HTTPS URL? */
gs_err webhook_check(const char *file, struct gs_why *why) GS_MUST_CHECK;
/* Reads the file again, so that the URL can be replaced, and waits for the response. Returns
 * GS_E_INVALID if the chat refuses this text, so that repeating it is useless. */
gs_err webhook_post(const char *file, const char *text, struct gs_why *why) GS_MUST_CHECK;
/* Writes the body of that request. */
void webhook_body(const char *text, struct gs_buf *out);
