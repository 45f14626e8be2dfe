/* See whole_file.h. Writes bypass the page cache, which takes less than half of the CPU time. Only
 * one of a chunk's copies is likely to be read soon, and that first read goes to the disk. */
#include "env/whole_file.h"

bool whole_file_has_room(struct env *env, const char *directory, uint64_t bytes)
{
    uint64_t inodes;
    uint64_t room;
    return env_dir_inodes(env, directory, &inodes, NULL) == 0 && inodes > WHOLE_FILE_SPARE_INODES &&
           env_dir_room(env, directory, &room, NULL) == 0 && room >= bytes;
}

/* A direct write needs aligned memory and whole blocks. Without memory for that copy, the content
 * goes through the page cache. */
static int write_padded(struct env *env, struct env_file *file, struct span content,
                        struct err *err)
{
    size_t block = env_file_block(env);
    size_t size = (content.size + block - 1) / block * block;
    uint8_t *memory = mem_try_alloc(NULL, size + ENV_FILE_DIRECT_ALIGN);
    if (memory) {
        uint8_t *aligned = env_direct_align(memory);
        memcpy(aligned, content.data, content.size);
        memset(aligned + content.size, 0, size - content.size);
        content = span_of(aligned, size);
    }
    int status = env_file_write(env, file, 0, content.data, content.size, err);
    mem_free(memory);
    return status;
}

int whole_file_write(struct env *env, const char *path, struct span content, struct err *err)
{
    struct env_file *file;
    int flags = ENV_FILE_WRITE | ENV_FILE_CREATE | ENV_FILE_EXCLUSIVE | ENV_FILE_DIRECT;
    int status = env_file_open(env, path, flags, &file, err);
    if (status != 0) {
        return status == ERR_IO ? ERR_BUSY : status;
    }
    status = write_padded(env, file, content, err);
    status = status == 0 ? env_file_sync(env, file, err) : status;
    env_file_close(env, file);
    if (status != 0) {
        (void)env_file_remove(env, path, NULL); /* else it is an orphan, which is removed later */
    }
    return status;
}

int whole_file_read(struct env *env, const char *path, uint64_t offset, void *out, size_t size,
                    struct err *err)
{
    struct env_file *file;
    struct env_file_id id;
    struct err why;
    size_t got = 0;
    int status = env_file_open(env, path, ENV_FILE_READ, &file, &why);
    if (status != 0) {
        bool is_there = status != ERR_NOT_FOUND && env_file_identify(env, path, &id, NULL) == 0;
        return err_set(err, is_there ? ERR_IO : ERR_CORRUPT, "%s", why.text);
    }
    status = env_file_read(env, file, offset, out, size, &got, &why);
    env_file_close(env, file);
    if (status != 0) {
        return err_set(err, ERR_CORRUPT, "%s", why.text);
    }
    return got == size ? 0 : err_set(err, ERR_CORRUPT, "%s is too short", path);
}
