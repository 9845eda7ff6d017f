# Settings of Zensical. The build adds `nav`.
site_name: LittleHorse Engine
site_description: A durable workflow engine with workflows as ordinary Python functions
copyright: Licensed under Apache-2.0
docs_dir: pages
site_dir: site
# The pages also open without a web server; only the search needs one.
use_directory_urls: false
extra_css: [assets/style.css]
extra: { homepage: index.html }
theme:
  logo: assets/mark.svg
  favicon: assets/mark.svg
  font: false
  features:
    - content.code.copy
    - navigation.footer
    - navigation.indexes
    - navigation.prune
    - navigation.sections
    - navigation.tabs
    - navigation.top
    - search.highlight
    - toc.follow
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
      primary: custom
      accent: custom
      toggle: { icon: lucide/sun, name: Switch to the dark theme }
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      primary: custom
      accent: custom
      toggle: { icon: lucide/moon, name: Switch to the light theme }
markdown_extensions:
  - tables
  - sane_lists
  - pymdownx.highlight
  - pymdownx.superfences
  - pymdownx.tasklist
  - toc:
      permalink: true
      toc_depth: 3
      # The same anchors as on GitHub.
      slugify: !!python/object/apply:pymdownx.slugs.slugify { kwds: { case: lower } }
plugins:
  - search
