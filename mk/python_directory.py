"""Usage: python_directory.py PREFIX

Prints the directory for Python packages under PREFIX, or nothing if this Python is too old.
"""

import os
import site
import sys
import sysconfig

if sys.version_info >= (3, 11):
    prefix = sys.argv[1]
    searched = [d for d in site.getsitepackages() if d.startswith(os.path.join(prefix, "lib/"))]
    usual = sysconfig.get_path("purelib", "posix_prefix", {"base": prefix})
    print(searched[0] if searched else usual)
