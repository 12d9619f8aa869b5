# Pushes a dataset each night. Save it in .github/workflows, as docs/datasets/schedule.md says.
name: Parcels
on:
  schedule:
    - cron: "30 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  push:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v6
      - run: pipx install "$WHEEL"
        env:
          WHEEL: ${{ vars.GEOCLAIM_WHEEL }}
      - run: ./nightly.sh https://example.org/parcels.gpkg s3://gis/data parcels
        env:
          AWS_REGION: eu-central-1
          AWS_ACCESS_KEY_ID: ${{ secrets.AWS_ACCESS_KEY_ID }}
          AWS_SECRET_ACCESS_KEY: ${{ secrets.AWS_SECRET_ACCESS_KEY }}
