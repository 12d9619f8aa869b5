#!/bin/sh
# Records the present version of a web service, and reports its changes. See docs/datasets/web-service.md.
set -eu
geoclaim push https://example.org/arcgis/rest/services/Trees/FeatureServer/0 --max-delete 100percent --allow-schema-change \
  --store store --dataset trees --quiet --report json > pushed.json
geoclaim diff store/releases/trees/ --since "$(cat reported)" --output changes.html --quiet --report json > changes.json
if jq -e '.from == .to' changes.json > /dev/null; then
  rm changes.html
  exit 0
fi
mv changes.html "changes-$(jq .to changes.json).html"
jq -r '"\(.added) added, \(.changed) changed, \(.deleted) deleted", .schema_changes[]' changes.json
jq -r .cursor changes.json > reported
if jq -e -s '.[0].deleted * 5 > .[1].features - .[0].added + .[0].deleted' changes.json pushed.json > /dev/null; then
  echo "alert: more than a fifth of the trees were deleted; check the source" >&2
  exit 1
fi
