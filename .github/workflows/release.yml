name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions: {}

jobs:
  check:
    uses: ./.github/workflows/ci.yml
    permissions:
      contents: read

  image:
    needs: check
    runs-on: ubuntu-latest
    timeout-minutes: 40
    permissions:
      contents: read
      packages: write
    env:
      ARCHITECTURES: amd64 arm64
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: docker/setup-qemu-action@v4
        with:
          platforms: arm64
      - name: Build the images
        run: |
          for architecture in $ARCHITECTURES; do
            docker build --file deploy/Dockerfile --platform "linux/$architecture" \
              --tag "codemojex:$architecture" \
              --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" .
          done
      - name: Check that each image runs and matches the tagged version
        run: |
          for architecture in $ARCHITECTURES; do
            run=(docker run --rm --platform "linux/$architecture")
            found=$("${run[@]}" "codemojex:$architecture" --version)
            if [ "$found" != "codemojex ${GITHUB_REF_NAME#v}" ]; then
              echo "::error::The tag is $GITHUB_REF_NAME, but pyproject.toml builds $found."
              exit 1
            fi
            # Run the migrations to check that native extensions load on this architecture.
            "${run[@]}" --env DATABASE_URL=sqlite:////tmp/check.sqlite "codemojex:$architecture" migrate
          done
      - name: Push the multi-architecture image
        env:
          TOKEN: ${{ github.token }}
        run: |
          # Image names must be in lower case.
          image="ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}"
          echo "$TOKEN" | docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin
          parts=()
          for architecture in $ARCHITECTURES; do
            docker tag "codemojex:$architecture" "$image-$architecture"
            docker push "$image-$architecture"
            parts+=("$image-$architecture")
          done
          docker buildx imagetools create --tag "$image" "${parts[@]}"
