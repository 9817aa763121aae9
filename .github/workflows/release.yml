name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions: {}

jobs:
  image:
    runs-on: ubuntu-latest
    timeout-minutes: 20
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Build the image
        run: |
          docker build --file deploy/Dockerfile --tag codemojex \
            --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" .
      - name: Check that the image runs, and has the version of the tag
        run: |
          found=$(docker run --rm codemojex --version)
          if [ "$found" != "codemojex ${GITHUB_REF_NAME#v}" ]; then
            echo "::error::The tag is $GITHUB_REF_NAME, but pyproject.toml builds $found."
            exit 1
          fi
      - name: Push the image
        env:
          TOKEN: ${{ github.token }}
        run: |
          # Image names must be in lower case.
          image="ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}"
          echo "$TOKEN" | docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin
          docker tag codemojex "$image"
          docker push "$image"
