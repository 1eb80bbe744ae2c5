# SPDX-License-Identifier: Apache-2.0
# pages.py appends the navigation.
site_name: kiln
docs_dir: pages
site_dir: site
use_directory_urls: false
theme:
  name: material
  font: false  # they would come from another host
  features: [navigation.tabs, navigation.sections]
  palette:
    - {media: "(prefers-color-scheme: light)", scheme: default, primary: brown, accent: deep orange}
    - {media: "(prefers-color-scheme: dark)", scheme: slate, primary: brown, accent: deep orange}
extra:
  generator: false
extra_css: [site.css]
extra_javascript: [site.js]
plugins:
  - search:
      separator: '[\s\-.,:;()/`]+'
markdown_extensions:
  - toc: {permalink: true, toc_depth: 3}
  - pymdownx.highlight
  - pymdownx.superfences
  - pymdownx.tabbed: {alternate_style: true}
