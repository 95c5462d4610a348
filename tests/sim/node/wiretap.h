/* wiretap.h - records what each machine receives by gossip and TLS, after decryption. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

void wiretap_start(void);
void wiretap_stop(void); /* frees the recordings */
bool wiretap_has(uint32_t machine, const void *bytes, size_t len);
