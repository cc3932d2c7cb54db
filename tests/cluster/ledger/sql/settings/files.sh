#!/bin/sh
# Makes the files that cases.txt names. $1 is the address of the servers.
set -eu
umask 077

for name in root middle other server holder; do
  openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out $name.key
done
self_signed() { openssl req -x509 -key "$1.key" -subj "/CN=$2" -out "$1.crt"; }
# issue KEY NAME ISSUER DAYS [EXTENSION...] prints a certificate. Without an extension, OpenSSL 3.0 gives it version 1.
issue() (
  request=$(openssl req -new -key "$1.key" -subj "/CN=$2") issuer=$3 days=$4
  shift 4
  printf '%s\n' "$@" > extensions
  echo "$request" | openssl x509 -req -CA "$issuer.crt" -CAkey "$issuer.key" -days "$days" ${1:+-extfile extensions}
)
self_signed root root
# It has the name of the root, but another key.
self_signed other root
self_signed server db.test
mv server.crt self-signed.crt
issue holder holder root 2 > holder.crt
issue server unused root 2 "subjectAltName=DNS:*.db.test,DNS:db.test,IP:$1" > modern.crt
issue server db.test root -1 > expired.crt
issue server db.test root 2 extendedKeyUsage=clientAuth > for-clients.crt
openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-521 -out p-521.key
openssl genpkey -algorithm RSA-PSS -out pss.key
self_signed p-521 db.test
self_signed pss db.test
openssl req -x509 -newkey rsa:2048 -nodes -keyout pss-signed.key -subj /CN=db.test -sigopt rsa_padding_mode:pss \
  -out pss-signed.crt
# below FILE EXTENSION... makes a chain whose middle has these extensions.
below() (
  file=$1
  shift
  issue middle middle root 2 "$@" > middle.crt
  issue server db.test middle 2 | cat - middle.crt > "$file"
)
below first-version.crt basicConstraints=CA:TRUE
below no-authority.crt basicConstraints=CA:FALSE
below constrained.crt basicConstraints=CA:TRUE 'nameConstraints=permitted;DNS:example.com'

mkdir -p passwords certificates/.postgresql stranger/.postgresql revoking/.postgresql services
printf '%s\n' '*:5433:*:guarded:wrong' "$1:5432:shop:guarded:se\\:c/ret" > passwords/.pgpass
install -m 644 passwords/.pgpass open.pgpass
cp root.crt certificates/.postgresql/root.crt
cp holder.crt certificates/.postgresql/postgresql.crt
cp holder.key certificates/.postgresql/postgresql.key
cp other.crt stranger/.postgresql/root.crt
touch revoking/.postgresql/root.crl
install -m 644 holder.key open.key
openssl pkey -in holder.key -aes128 -passout pass:word -out locked.key
printf '%s\n' '[other]' port=1 '[shop]' '# The first value counts.' "host=$1" port=5433 port=1 dbname=shop user=app \
  > services/.pg_service.conf
cp services/.pg_service.conf services/pg_service.conf

printf '%s\n' '[ca]' default_ca=own '[own]' database=index default_md=sha256 default_crl_days=2 > ca.cnf
touch index
openssl ca -config ca.cnf -gencrl -cert root.crt -keyfile root.key | cat root.crt - > with-list.crt
marked() { printf '\357\273\277'; cat "$1"; }
marked root.crt > marked.crt
tail -1 passwords/.pgpass | marked - > marked.pgpass
tail -n +3 services/.pg_service.conf | marked - > marked.conf
printf '# caf\351\n' | cat - passwords/.pgpass > latin.pgpass
openssl pkey -in holder.key -outform DER -out holder.der
truncate -s 3G huge
