# The manual as a site: `./run manual` builds it from docs/. .ci/manual.py adds the navigation
# and the repository's address, so a new page needs only a link in docs/README.md.
site_name: Gossamer
site_description: A service mesh in one binary, for services, databases and AI agents
docs_dir: docs
site_dir: build-manual/site
hooks: [.ci/manual.py]

validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

theme:
  name: material
  font: false
  features:
    - content.code.copy
    - navigation.footer
    - search.highlight
  palette:
    - { media: '(prefers-color-scheme: light)', scheme: default }
    - { media: '(prefers-color-scheme: dark)', scheme: slate }

markdown_extensions:
  - toc:
      permalink: true
      slugify: !!python/object/apply:pymdownx.slugs.slugify { kwds: { case: lower } } # as on GitHub
  - pymdownx.highlight
  - pymdownx.superfences:
      custom_fences:
        - name: mermaid
          class: mermaid
          format: !!python/name:pymdownx.superfences.fence_code_format
