"""Usage: tree_state.py DIRECTORY

Prints all that an import must keep of a tree, one line for each name, in sorted order."""
import hashlib
import os
import stat
import sys


def contents(path: bytes, found: os.stat_result) -> object:
    if stat.S_ISLNK(found.st_mode):
        return os.readlink(path)
    if stat.S_ISREG(found.st_mode):
        with open(path, "rb") as file:
            return found.st_size, hashlib.md5(file.read()).hexdigest()
    return found.st_rdev


def fail(error: OSError) -> None:
    """Without this, os.walk takes a directory that it cannot list for an empty one."""
    raise error


def main() -> None:
    os.chdir(sys.argv[1])
    paths = [b"."]
    for parent, directories, files in os.walk(b".", onerror=fail):
        paths += [os.path.join(parent, name) for name in directories + files]
    first_links: dict[int, bytes] = {}
    for path in sorted(paths):
        found = os.lstat(path)
        links = None
        if not stat.S_ISDIR(found.st_mode):
            links = found.st_nlink, first_links.setdefault(found.st_ino, path)
        xattrs = [(name, os.getxattr(path, name, follow_symlinks=False))
                  for name in sorted(os.listxattr(path, follow_symlinks=False))
                  if name != "security.selinux"]
        print(path, oct(found.st_mode), found.st_uid, found.st_gid, found.st_mtime_ns // 1000,
              links, contents(path, found), ascii(xattrs))


main()
