/* rng.c - generates fast pseudo-random numbers, which are not for secrets. The generator is
 * xoshiro256** by Blackman and Vigna, seeded through splitmix64. */
#include <gossamer/base/rng.h>

#include <string.h>

#include <gossamer/base/check.h>

static uint64_t
rotl(uint64_t x, int k)
{
    return (x << k) | (x >> (64 - k));
}

void
gs_rng_init(struct gs_rng *r, uint64_t seed)
{
    for (int i = 0; i < 4; i++) {
        uint64_t z = (seed += UINT64_C(0x9e3779b97f4a7c15));

        z = (z ^ (z >> 30)) * UINT64_C(0xbf58476d1ce4e5b9);
        z = (z ^ (z >> 27)) * UINT64_C(0x94d049bb133111eb);
        r->s[i] = z ^ (z >> 31);
    }
    GS_ASSERT(r->s[0] | r->s[1] | r->s[2] | r->s[3]); /* all zeros is an invalid state */
}

uint64_t
gs_rng_next(struct gs_rng *r)
{
    uint64_t result = rotl(r->s[1] * 5, 7) * 9;
    uint64_t t = r->s[1] << 17;

    r->s[2] ^= r->s[0];
    r->s[3] ^= r->s[1];
    r->s[1] ^= r->s[2];
    r->s[0] ^= r->s[3];
    r->s[2] ^= t;
    r->s[3] = rotl(r->s[3], 45);
    return result;
}

/* Lemire, "Fast Random Integer Generation in an Interval" (2019), algorithm 5. */
uint32_t
gs_rng_below(struct gs_rng *r, uint32_t n)
{
    uint64_t product;
    uint32_t threshold;

    GS_ASSERT(n > 0);
    threshold = -n % n;
    do {
        product = (uint64_t)(uint32_t)(gs_rng_next(r) >> 32) * n;
    } while ((uint32_t)product < threshold);
    return (uint32_t)(product >> 32);
}

uint64_t
gs_rng_seed_from_system(void)
{
    uint64_t seed;

    gs_random_bytes(&seed, sizeof(seed));
    return seed;
}

typedef int8_t hex_text __attribute__((vector_size(16)));

/* Returns the 16 hex digits of `bits` in ASCII. Their order depends on the machine's byte order. */
static hex_text
spread_hex(uint64_t bits)
{
    typedef uint8_t bytes __attribute__((vector_size(8)));
    typedef uint16_t pairs __attribute__((vector_size(16)));
    pairs wide = __builtin_convertvector((bytes)bits, pairs);
    hex_text digits = (hex_text)(wide | wide << 4) & 15;

    return digits + '0' + (hex_text)((digits > 9) & ('a' - '9' - 1));
}

void
gs_rng_hex(struct gs_rng *r, char *out, size_t digits)
{
    for (size_t i = 0; i < digits; i += 16) {
        const hex_text text = spread_hex(gs_rng_next(r));

        if (digits - i >= sizeof(text)) /* with a constant size, memcpy() is inlined */
            memcpy(out + i, &text, sizeof(text));
        else
            memcpy(out + i, &text, digits - i);
    }
}
