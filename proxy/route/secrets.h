/* secrets.h - keeps a credential from going anywhere that its owner has not meant it for. A caller
 * means its credentials for the host that it has called. If a rule moves or copies the request to
 * another party, they are removed. */
#pragma once

#include <gossamer/head.h>
#include <gossamer/snapshot.h>

/* May a request for `called` take the caller's credentials along to `to`? Between services of the
 * mesh it always may. `authority` is the request's Host. */
bool secrets_may_move(const struct host_target *called, struct gs_slice authority,
                      const struct service *to);
/* Like secrets_may_move(), for a mirror. The original request goes to `from`, and its copy to
 * `to`. */
bool secrets_may_copy(const struct service *from, struct gs_slice authority,
                      const struct service *to);
/* Do servers commonly authenticate a request by this header? secrets_remove() removes these
 * headers, and also others that only look like credentials. */
bool secrets_is_credential(struct gs_slice header_name);
/* Does the name have a word such as "key", "token" or "session"? */
bool secrets_has_secret_name(struct gs_slice name);
/* Does the header's name or value look like that of a credential? A session id alone does not count
 * as one. */
bool secrets_is_in_header(struct gs_slice name, struct gs_slice value);
/* Do providers of models take their key from this header? Each provider accepts several such
 * headers. */
bool secrets_is_provider_key(struct gs_slice header_name);
/* Removes a provider's key from the headers, the query and the protocols of a WebSocket. Other
 * credentials stay, because they may be for a gateway. Changes h as secrets_remove() does. */
void secrets_remove_provider_key(struct head *h, struct gs_arena *arena);
/* Removes the headers and query parameters that look like credentials. Afterwards h points to
 * memory in the arena; the fields that it pointed to before are not modified. */
void secrets_remove(struct head *h, struct gs_arena *arena);
/* Does the request ask the server to send its headers back (TRACE, RFC 9110 9.3.8)? */
bool secrets_are_echoed(const struct head *h);
