# Builds and installs all packages. `packages.rs` runs this script. A small program stands for the server, which takes long to copy.

# `gettid` needs glibc 2.30.
cc -x c -o small - <<END
int puts(const char *), gettid(void);
int main(void) { return puts("alluvium $VERSION") < 0 || gettid() < 0; }
END
if deploy/packages/build small 2>refusal; then exit 1; fi
grep 'newer than glibc 2.28.*gettid' refusal
if deploy/packages/build "$(command -v ldd)" --local 2>refusal; then exit 1; fi
grep 'is not a program for' refusal

deploy/packages/build small --local
(cd dist && sha256sum --check SHA256SUMS)
"$(deploy/packages/tool hatchling)" -m pip install --no-index --prefix python dist/*.whl
npm install --offline --no-audit --cache cache --prefix node ./dist/*.tgz
dpkg-deb --extract dist/*.deb debian
for program in python/bin/alluvium node/node_modules/.bin/alluvium debian/usr/bin/alluvium; do
    [ "$(env -u ALLUVIUM_BINARY "$program" -V)" = "alluvium $VERSION" ]
done
for folder in python node debian; do
    grep -rq '^tokio [0-9]' "$folder" --include THIRD-PARTY-LICENSES
    grep -rq 'epsg.org/terms-of-use' "$folder" --include THIRD-PARTY-LICENSES
done
