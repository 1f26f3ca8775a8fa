name: Publish

on:
  push:
    tags: ['v*']

permissions:
  contents: read

jobs:
  publish:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      # It builds nfpm.
      - uses: actions/setup-go@v5
        with:
          go-version: stable
          cache: false
      - uses: docker/setup-qemu-action@v3
      - uses: docker/setup-buildx-action@v3

      # `migrate init` takes the image's name from package.json. Git must not count that as a change of the tagged commit.
      - name: Name the image
        run: |
          version=$(node -p 'require("./package.json").version')
          [ "$GITHUB_REF_NAME" = "v$version" ] || { echo "The tag is $GITHUB_REF_NAME, and package.json has $version." >&2 && exit 1; }
          image=ghcr.io/${GITHUB_REPOSITORY,,}
          npm pkg set "image=$image"
          git update-index --assume-unchanged package.json
          echo "IMAGE=$image:$version" >> "$GITHUB_ENV"

      - name: Build the packages
        run: |
          npm ci
          npm run package
          npm pack --pack-destination release
          (cd release && sha256sum ./*.tgz | sed 's| \./| |' >> SHA256SUMS)

      - name: Build the image, and publish it with the packages
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$GH_TOKEN"
          docker buildx build --platform linux/amd64,linux/arm64 --tag "$IMAGE" --push \
            --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" .
          gh release create "$GITHUB_REF_NAME" --verify-tag --notes "The image is \`$IMAGE\`. Read CHANGELOG.md before you upgrade." release/*
