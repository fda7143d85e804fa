#!/bin/sh
# Usage: company-ca.sh CA DIRECTORY DAYS USAGES NAMES
# Issues or renews as cert-manager and the kubelet do: a new RSA key in PKCS#1, no subject, an intermediate
# in tls.crt, and one symbolic link that switches all three files.
set -eu
ca=company/$1 directory=$2 days=$3 usages=$4 names=$5

if [ ! -d "$ca" ]; then
  mkdir -p "$ca"
  openssl req -x509 -newkey rsa:2048 -nodes -days 365 -subj "/CN=$1 root" -keyout "$ca/root.key" -out "$ca/root.crt"
  openssl req -x509 -newkey rsa:2048 -nodes -days 365 -subj "/CN=$1 issuer" -keyout "$ca/issuer.key" -out "$ca/issuer.crt" \
    -CA "$ca/root.crt" -CAkey "$ca/root.key"
fi

mkdir -p "$directory"
new=$(mktemp -d "$directory/..XXXXXX")
openssl genrsa -traditional -out "$new/tls.key" 2048
openssl req -x509 -key "$new/tls.key" -days "$days" -subj / -CA "$ca/issuer.crt" -CAkey "$ca/issuer.key" -out "$new/tls.crt" \
  -addext basicConstraints=critical,CA:FALSE -addext keyUsage=digitalSignature,keyEncipherment \
  -addext "extendedKeyUsage=$usages" -addext "subjectAltName=critical,$names"
cat "$ca/issuer.crt" >>"$new/tls.crt"
cp "$ca/root.crt" "$new/ca.crt"
chmod 644 "$new"/*

ln -s "${new##*/}" "$directory/..data_tmp"
mv -T "$directory/..data_tmp" "$directory/..data"
for file in tls.crt tls.key ca.crt; do
  [ -L "$directory/$file" ] || ln -s "..data/$file" "$directory/$file"
done
