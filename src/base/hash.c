/* CRC32C uses the processor's instructions on x86-64 (SSE4.2, PCLMUL) and arm64 (CRC32, PMULL), and
 * tables where they are missing. xxh3 comes from its library, inlined.
 *
 * The instruction takes three cycles but one can begin in each: three lanes of a block are summed
 * side by side and joined (Gopal et al., "Fast CRC computation for iSCSI polynomial", 2011). A sum
 * is carried over n bytes of another lane by multiplying it by x^(8n) modulo the polynomial: a
 * carry-less product with the bit-reflected x^(8n - 33), which the instruction then reduces (by
 * x^32; the last x is the product's, whose reflection is one bit short).
 *
 * Each call tests the processor's features, which the C runtime read at start. Only functions with
 * a target attribute use the instructions, so the file needs no compiler option. */
#include "base/hash.h"

#define XXH_INLINE_ALL
#include <xxhash.h>

/* Each architecture provides the same operations. A sum is held in 64 bits, of which the upper 32
 * are zero. */
#if defined(__x86_64__)
#include <nmmintrin.h>
#include <wmmintrin.h>

#define WITH_CRC __attribute__((target("sse4.2")))
#define WITH_CRC_AND_MULTIPLY __attribute__((target("sse4.2,pclmul")))
#define HAS_CRC() __builtin_cpu_supports("sse4.2")
#define HAS_MULTIPLY() __builtin_cpu_supports("pclmul")
#define CRC_U8(crc, value) _mm_crc32_u8((uint32_t)(crc), value)
#define CRC_U16(crc, value) _mm_crc32_u16((uint32_t)(crc), value)
#define CRC_U32(crc, value) _mm_crc32_u32((uint32_t)(crc), value)
#define CRC_U64(crc, value) _mm_crc32_u64(crc, value)

WITH_CRC_AND_MULTIPLY static inline uint64_t multiply_carryless(uint64_t a, uint64_t b)
{
    return (uint64_t)_mm_cvtsi128_si64(
        _mm_clmulepi64_si128(_mm_cvtsi64_si128((int64_t)a), _mm_cvtsi64_si128((int64_t)b), 0));
}

/* Before version 16, clang declares these intrinsics only if the whole file may use them. */
#elif defined(__aarch64__) && (!defined(__clang__) || __clang_major__ >= 16)
#include <arm_acle.h>
#include <arm_neon.h>
#include <sys/auxv.h>

#define WITH_CRC __attribute__((target("+crc")))
#define WITH_CRC_AND_MULTIPLY __attribute__((target("+crc+crypto")))
#define HAS_CRC() (getauxval(AT_HWCAP) & HWCAP_CRC32)
#define HAS_MULTIPLY() (getauxval(AT_HWCAP) & HWCAP_PMULL)
#define CRC_U8(crc, value) __crc32cb((uint32_t)(crc), value)
#define CRC_U16(crc, value) __crc32ch((uint32_t)(crc), value)
#define CRC_U32(crc, value) __crc32cw((uint32_t)(crc), value)
#define CRC_U64(crc, value) __crc32cd((uint32_t)(crc), value)

WITH_CRC_AND_MULTIPLY static inline uint64_t multiply_carryless(uint64_t a, uint64_t b)
{
    return (uint64_t)vmull_p64(a, b);
}
#endif

/* One step of the reflected Castagnoli polynomial. */
#define CRC_STEP(c) (((c) >> 1) ^ (0x82F63B78u & (0u - ((c)&1u))))

/* A CRC is linear, so the entries of the eight single bits determine a table: any other entry is
 * the XOR of those of its bits. */
#define CRC_TABLE_2(sum, a) (sum), (sum) ^ (a)
#define CRC_TABLE_4(sum, a, b) CRC_TABLE_2(sum, a), CRC_TABLE_2((sum) ^ (b), a)
#define CRC_TABLE_16(sum, a, b, c, d)                                                              \
    CRC_TABLE_4(sum, a, b), CRC_TABLE_4((sum) ^ (c), a, b), CRC_TABLE_4((sum) ^ (d), a, b),        \
        CRC_TABLE_4((sum) ^ (c) ^ (d), a, b)
#define CRC_TABLE_64(sum, e, f, ...)                                                               \
    CRC_TABLE_16(sum, __VA_ARGS__), CRC_TABLE_16((sum) ^ (e), __VA_ARGS__),                        \
        CRC_TABLE_16((sum) ^ (f), __VA_ARGS__), CRC_TABLE_16((sum) ^ (e) ^ (f), __VA_ARGS__)
#define CRC_TABLE(a, b, c, d, e, f, g, h)                                                          \
    {                                                                                              \
        CRC_TABLE_64(0u, e, f, a, b, c, d), CRC_TABLE_64(g, e, f, a, b, c, d),                     \
            CRC_TABLE_64(h, e, f, a, b, c, d), CRC_TABLE_64((g) ^ (h), e, f, a, b, c, d)           \
    }

/* crc_tables[k][byte] is `byte` after 8 * (k + 1) steps ("slicing by 8"). */
static const uint32_t crc_tables[8][256] = {
    CRC_TABLE(0xf26b8303, 0xe13b70f7, 0xc79a971f, 0x8ad958cf, 0x105ec76f, 0x20bd8ede, 0x417b1dbc,
              0x82f63b78),
    CRC_TABLE(0x13a29877, 0x274530ee, 0x4e8a61dc, 0x9d14c3b8, 0x3fc5f181, 0x7f8be302, 0xff17c604,
              0xfbc3faf9),
    CRC_TABLE(0xa541927e, 0x4f6f520d, 0x9edea41a, 0x38513ec5, 0x70a27d8a, 0xe144fb14, 0xc76580d9,
              0x8b277743),
    CRC_TABLE(0xdd45aab8, 0xbf672381, 0x7b2231f3, 0xf64463e6, 0xe964b13d, 0xd725148b, 0xaba65fe7,
              0x52a0c93f),
    CRC_TABLE(0x38116fac, 0x7022df58, 0xe045beb0, 0xc5670b91, 0x8f2261d3, 0x1ba8b557, 0x37516aae,
              0x6ea2d55c),
    CRC_TABLE(0xef306b19, 0xdb8ca0c3, 0xb2f53777, 0x6006181f, 0xc00c303e, 0x85f4168d, 0x0e045beb,
              0x1c08b7d6),
    CRC_TABLE(0x68032cc8, 0xd0065990, 0xa5e0c5d1, 0x4e2dfd53, 0x9c5bfaa6, 0x3d5b83bd, 0x7ab7077a,
              0xf56e0ef4),
    CRC_TABLE(0x493c7d27, 0x9278fa4e, 0x211d826d, 0x423b04da, 0x847609b4, 0x0d006599, 0x1a00cb32,
              0x34019664),
};

uint32_t hash_crc32c_portable(uint32_t seed, const void *data, size_t size)
{
    const uint8_t *at = data;
    uint32_t crc = ~seed;

    for (; size >= 8; at += 8, size -= 8) {
        crc ^= get_u32(at);
        crc = crc_tables[7][crc & 255] ^ crc_tables[6][crc >> 8 & 255] ^
              crc_tables[5][crc >> 16 & 255] ^ crc_tables[4][crc >> 24] ^ crc_tables[3][at[4]] ^
              crc_tables[2][at[5]] ^ crc_tables[1][at[6]] ^ crc_tables[0][at[7]];
    }
    for (; size; at++, size--) {
        crc = (crc >> 8) ^ crc_tables[0][(crc ^ *at) & 255];
    }
    return ~crc;
}

#ifdef WITH_CRC
WITH_CRC static uint32_t crc32c_hardware(uint32_t seed, const void *data, size_t size)
{
    const uint8_t *at = data;
    uint64_t crc = (uint32_t)~seed;

    for (; size >= 32; at += 32, size -= 32) { /* a frame's header is two of these and a rest */
        crc = CRC_U64(crc, get_u64(at));
        crc = CRC_U64(crc, get_u64(at + 8));
        crc = CRC_U64(crc, get_u64(at + 16));
        crc = CRC_U64(crc, get_u64(at + 24));
    }
    for (; size >= 8; at += 8, size -= 8) {
        crc = CRC_U64(crc, get_u64(at));
    }
    if (size & 4) {
        crc = CRC_U32(crc, get_u32(at));
        at += 4;
    }
    if (size & 2) {
        crc = CRC_U16(crc, get_u16(at));
        at += 2;
    }
    if (size & 1) {
        crc = CRC_U8(crc, *at);
    }
    return ~(uint32_t)crc;
}

/* The lanes' lengths and what carries a sum over one lane and over two. */
enum { LANE_TINY = 80, LANE_SHORT = 128, LANE_LONG = 1024 };
static const uint32_t TINY_OVER_ONE = 0x39d3b296, TINY_OVER_TWO = 0x878a92a7;
static const uint32_t SHORT_OVER_ONE = 0x0d3b6092, SHORT_OVER_TWO = 0xb9e02b86;
static const uint32_t LONG_OVER_ONE = 0x170076fa, LONG_OVER_TWO = 0xa51b6135;

WITH_CRC_AND_MULTIPLY static inline uint64_t carry_over(uint64_t crc, uint32_t factor)
{
    return CRC_U64(0, multiply_carryless(crc, factor));
}

/* Three lanes. */
WITH_CRC_AND_MULTIPLY static inline uint64_t
crc32c_block(uint64_t crc, const uint8_t *at, size_t lane, uint32_t over_one, uint32_t over_two)
{
    uint64_t second = 0, third = 0;

    for (const uint8_t *end = at + lane; at < end; at += 8) {
        crc = CRC_U64(crc, get_u64(at));
        second = CRC_U64(second, get_u64(at + lane));
        third = CRC_U64(third, get_u64(at + 2 * lane));
    }
    return carry_over(crc, over_two) ^ carry_over(second, over_one) ^ third;
}

WITH_CRC_AND_MULTIPLY static uint32_t crc32c_in_lanes(uint32_t seed, const void *data, size_t size)
{
    const uint8_t *at = data;
    uint64_t crc = (uint32_t)~seed;

    for (; size >= 3 * LANE_LONG; at += 3 * LANE_LONG, size -= 3 * LANE_LONG) {
        crc = crc32c_block(crc, at, LANE_LONG, LONG_OVER_ONE, LONG_OVER_TWO);
    }
    for (; size >= 3 * LANE_SHORT; at += 3 * LANE_SHORT, size -= 3 * LANE_SHORT) {
        crc = crc32c_block(crc, at, LANE_SHORT, SHORT_OVER_ONE, SHORT_OVER_TWO);
    }
    if (size >= 3 * LANE_TINY) { /* a put of 256 bytes is summed a dozen times on its way */
        crc = crc32c_block(crc, at, LANE_TINY, TINY_OVER_ONE, TINY_OVER_TWO);
        at += 3 * LANE_TINY;
        size -= 3 * LANE_TINY;
    }
    return crc32c_hardware(~(uint32_t)crc, at, size);
}
#endif

uint32_t hash_crc32c(uint32_t seed, const void *data, size_t size)
{
#ifdef WITH_CRC
    if (size >= 3 * LANE_TINY && HAS_MULTIPLY() && HAS_CRC()) {
        return crc32c_in_lanes(seed, data, size);
    }
    if (HAS_CRC()) {
        return crc32c_hardware(seed, data, size);
    }
#endif
    return hash_crc32c_portable(seed, data, size);
}

/* a · b modulo the polynomial, all bit-reflected: the highest bit is x^0. */
static uint32_t crc_multiply(uint32_t a, uint32_t b)
{
    uint32_t product = 0;

    for (; a; a <<= 1) {
        product ^= b & (0u - (a >> 31));
        b = CRC_STEP(b);
    }
    return product;
}

/* The first sum is carried over the second piece; sums begin and end inverted, which cancels out. */
uint32_t hash_crc32c_join_portable(uint32_t first, uint32_t second, size_t second_size)
{
    uint32_t over = 1u << 23; /* x^8: one byte; squared, two; … */

    for (; second_size; second_size >>= 1) {
        first = second_size & 1 ? crc_multiply(over, first) : first;
        over = crc_multiply(over, over);
    }
    return first ^ second;
}

#ifdef WITH_CRC
/* What carries a sum over 2^i bytes, see carry_over: x^(8 · 2^i - 33). */
static const uint32_t crc_over_bytes[] = {
    0xbf818109, 0x780d5a4d, 0x05ec76f1, 0x00000001, 0x493c7d27, 0xba4fc28e, 0x9e4addf8, 0x0d3b6092,
    0xb9e02b86, 0xdd7e3b0c, 0x170076fa, 0xa51b6135, 0x82f89c77, 0x54a86326, 0x1dc403cc, 0x5ae703ab,
    0xc5013a36, 0xac2ac6dd, 0x9b4615a9, 0x688d1c61, 0xf6af14e6, 0xb6ffe386, 0xb717425b, 0x478b0d30,
};

WITH_CRC_AND_MULTIPLY static uint32_t crc32c_join_hardware(uint32_t first, uint32_t second,
                                                           size_t second_size)
{
    uint64_t crc = first;

    for (; second_size; second_size &= second_size - 1) {
        crc = carry_over(crc, crc_over_bytes[__builtin_ctzl(second_size)]);
    }
    return (uint32_t)crc ^ second;
}
#endif

uint32_t hash_crc32c_join(uint32_t first, uint32_t second, size_t second_size)
{
#ifdef WITH_CRC
    enum { SIZE_END = sizeof crc_over_bytes / sizeof *crc_over_bytes };
    if (second_size >> SIZE_END == 0 && HAS_MULTIPLY() && HAS_CRC()) {
        return crc32c_join_hardware(first, second, second_size);
    }
#endif
    return hash_crc32c_join_portable(first, second, second_size);
}

uint64_t hash_key(uint64_t seed, struct span key)
{
    return XXH3_64bits_withSeed(key.data, key.size, seed);
}

uint64_t hash_bytes(const void *data, size_t size)
{
    return XXH3_64bits(data, size);
}
