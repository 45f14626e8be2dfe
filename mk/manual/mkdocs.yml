# build.py adds `nav`, and the pages.
site_name: Cairn
strict: true
use_directory_urls: false
theme:
  name: mkdocs  # Debian 12's `readthedocs` lacks two of its scripts
  highlightjs: false  # it would be loaded from another host
  nav_style: dark
extra_css: [manual.css]
extra_javascript: [manual.js]
markdown_extensions:
  - attr_list
plugins:
  - search:
      min_search_length: 2
      separator: '[^A-Za-z0-9_]+'
