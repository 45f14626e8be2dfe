/* Makes and checks the answer to a get of a slice. See slice.h for the format. */
#include "wire/slice.h"

#include "base/check.h"
#include "base/hash.h"

enum { AT_BEFORE_SIZE = 0, AT_BEFORE_SUM = 4, AT_AFTER_SIZE = 8, AT_AFTER_SUM = 12 };

bool slice_is_useful(struct span chunk, uint32_t offset, uint32_t size)
{
    return size > 0 && (uint64_t)offset + size <= chunk.size &&
           chunk.size - size > SLICE_PROOF_BYTES;
}

void slice_pack(struct span chunk, uint32_t offset, uint32_t size, uint8_t *out)
{
    CHECK(slice_is_useful(chunk, offset, size));
    size_t end = (size_t)offset + size;
    uint8_t *proof = out + size;
    memcpy(out, chunk.data + offset, size);
    put_u32(proof + AT_BEFORE_SIZE, offset);
    put_u32(proof + AT_BEFORE_SUM, hash_crc32c(0, chunk.data, offset));
    put_u32(proof + AT_AFTER_SIZE, (uint32_t)(chunk.size - end));
    put_u32(proof + AT_AFTER_SUM, hash_crc32c(0, chunk.data + end, chunk.size - end));
}

bool slice_is_proven(struct span answer, uint32_t offset, uint32_t size, uint32_t checksum)
{
    if (size == 0 || answer.size != (uint64_t)size + SLICE_PROOF_BYTES) {
        return false;
    }
    const uint8_t *proof = answer.data + size;
    uint32_t sum = hash_crc32c(get_u32(proof + AT_BEFORE_SUM), answer.data, size);
    sum = hash_crc32c_join(sum, get_u32(proof + AT_AFTER_SUM), get_u32(proof + AT_AFTER_SIZE));
    return get_u32(proof + AT_BEFORE_SIZE) == offset && sum == checksum;
}
