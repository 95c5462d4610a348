/* wiretap.c - wraps the two functions that decrypt. */
#include "tests/sim/node/wiretap.h"

#include <openssl/ssl.h>

#include <gossamer/base/buf.h>

#include "gossip/wire/envelope.h"
#include "tests/sim/path/machine.h"

static struct gs_buf received[MACHINES_MAX];
static bool is_on;

void
wiretap_start(void)
{
    for (size_t i = 0; i < GS_COUNT(received); i++)
        gs_buf_init(&received[i], 64 << 20);
    is_on = true;
}

void
wiretap_stop(void)
{
    for (size_t i = 0; i < GS_COUNT(received); i++)
        gs_buf_fini(&received[i]);
    is_on = false;
}

bool
wiretap_has(uint32_t machine, const void *bytes, size_t len)
{
    const struct gs_buf *b = &received[machine];

    GS_ASSERT(is_on && !b->failed);
    return b->len > 0 && memmem(b->ptr, b->len, bytes, len);
}

static void
record(const void *bytes, size_t len)
{
    if (is_on)
        gs_buf_put(&received[machines.here->index], bytes, len);
}

typeof(SSL_read_ex) __real_SSL_read_ex, __wrap_SSL_read_ex;
typeof(envelope_decrypt) __real_envelope_decrypt, __wrap_envelope_decrypt;

int
__wrap_SSL_read_ex(SSL *ssl, void *out, size_t room, size_t *len)
{
    int result = __real_SSL_read_ex(ssl, out, room, len);

    if (result == 1)
        record(out, *len);
    return result;
}

bool
__wrap_envelope_decrypt(struct crypto_aead *a, const uint8_t key[CRYPTO_KEY_BYTES],
                        struct gs_slice bytes, char *plain)
{
    bool is_valid = __real_envelope_decrypt(a, key, bytes, plain);

    if (is_valid)
        record(plain, bytes.len - PACKET_HEADER_BYTES - CRYPTO_TAG_BYTES);
    return is_valid;
}
