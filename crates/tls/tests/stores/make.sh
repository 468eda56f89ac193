#!/bin/sh
# Makes the keystores of these tests anew, by keytool and openssl as they come (Java 25, since older ones misread old kinds of text, and OpenSSL 3). All passwords are
# `storepass`, or `keypass` where a key has its own. Nothing here is trusted by anybody.
set -eu
cd "$(dirname "$0")"
rm -f -- *.pem *.p12 *.jks names/*.pem names/*.txt
work=$(mktemp -d)
trap 'rm -r "$work"' EXIT
days=36500

# Authorities: the one that most tests trust, another one, and the one of a guide from the time before extensions.
for name in authority stranger old-authority; do
    openssl ecparam -name prime256v1 -genkey -noout -out "$work/$name.key"
    openssl req -x509 -new -key "$work/$name.key" -subj "/CN=$name" -days $days -out "$name.pem" \
        -addext basicConstraints=critical,CA:TRUE -addext keyUsage=critical,keyCertSign
done

# sign NAME SUBJECT AUTHORITY EXTENSIONS: NAME.pem for $work/NAME.key.
sign() {
    openssl req -new -utf8 -key "$work/$1.key" -subj "$2" -out "$work/$1.csr"
    printf '%s\n' "$4" > "$work/extensions"
    openssl x509 -req -in "$work/$1.csr" -CA "$3.pem" -CAkey "$work/$3.key" -days $days -sha256 \
        -extfile "$work/extensions" -out "$work/$1.pem"
}
new_key() { openssl ecparam -name prime256v1 -genkey -noout | openssl pkcs8 -topk8 -nocrypt -out "$work/$1.key"; }
both="extendedKeyUsage=serverAuth,clientAuth"

for name in server renewed client foreign only-name other-host; do new_key $name; done
sign server "/C=DE/O=Ottla/CN=server" authority "$both
subjectAltName=DNS:localhost,IP:127.0.0.1"
sign renewed "/C=DE/O=Ottla/CN=server" authority "$both
subjectAltName=DNS:localhost,IP:127.0.0.1,DNS:more.example"
sign client "/C=DE/O=Ottla/OU=Clients/CN=alice" authority "$both"
sign foreign "/CN=foreign" stranger "$both"
sign only-name "/CN=localhost" authority "$both"
sign other-host "/CN=localhost" authority "$both
subjectAltName=DNS:other.example"
for name in server renewed client foreign only-name other-host; do cat "$work/$name.key" "$work/$name.pem" > "$name.pem"; done

# Without extensions the certificate is one of version 1 (up to OpenSSL 3.1).
new_key version-1
openssl req -new -key "$work/version-1.key" -subj "/O=Ottla/CN=localhost" -out "$work/version-1.csr"
openssl x509 -req -in "$work/version-1.csr" -CA old-authority.pem -CAkey "$work/old-authority.key" -days $days -sha256 \
    -out "$work/version-1.pem"
cat "$work/version-1.key" "$work/version-1.pem" > version-1.pem

# One that has signed itself, and expired yesterday.
new_key gone
openssl req -new -key "$work/gone.key" -subj "/CN=gone" -out "$work/gone.csr"
openssl x509 -req -in "$work/gone.csr" -signkey "$work/gone.key" -days -1 -sha256 -out "$work/gone.pem"
cat "$work/gone.key" "$work/gone.pem" > version-1-expired.pem

# What `openssl req -x509` makes by default: an authority that is its own server.
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj "/CN=alone" -days $days \
    -addext "subjectAltName=DNS:localhost" -keyout "$work/alone.key" -out "$work/alone.pem"
cat "$work/alone.key" "$work/alone.pem" > alone.pem

# Keys in their other forms.
encrypted() { openssl pkcs8 -topk8 -in "$work/server.key" -passout pass:keypass "$@"; cat "$work/server.pem"; }
encrypted > key-pbes2.pem
encrypted -v2 des3 -v2prf hmacWithSHA1 > key-pbes2-3des.pem
encrypted -v1 PBE-SHA1-3DES > key-pbes1-3des.pem
{ openssl ec -in "$work/server.key"; cat "$work/server.pem"; } > key-sec1.pem
{ openssl ec -in "$work/server.key" -aes128 -passout pass:keypass; cat "$work/server.pem"; } > key-old-openssl.pem
openssl genrsa -traditional -out "$work/rsa.key" 2048
sign rsa "/CN=rsa" authority "$both
subjectAltName=DNS:localhost"
cat "$work/rsa.pem" "$work/rsa.key" > key-pkcs1.pem

# PKCS12 by openssl, with the algorithms of now and those of 1.1.
export_store() { openssl pkcs12 -export -inkey "$work/server.key" -in "$work/server.pem" -certfile authority.pem -name server \
    -passout pass:storepass "$@"; }
export_store -out openssl.p12
export_store -legacy -certpbe PBE-SHA1-RC2-40 -keypbe PBE-SHA1-3DES -macalg sha1 -out openssl-old.p12
openssl pkcs12 -export -nokeys -in authority.pem -passout pass:storepass -out openssl-trust.p12

# The same by keytool. Its old algorithms are those of Java 8.
import() { keytool -importkeystore -noprompt -srckeystore openssl.p12 -srcstoretype PKCS12 -srcstorepass storepass \
    -deststorepass storepass "$@"; }
import -destkeystore keytool.p12 -deststoretype PKCS12
import -J-Dkeystore.pkcs12.legacy=true -destkeystore keytool-old.p12 -deststoretype PKCS12
import -destkeystore keytool.jks -deststoretype JKS -srcalias server -srckeypass storepass -destkeypass keypass
trust() { keytool -importcert -noprompt -alias authority -file authority.pem -storepass storepass "$@"; }
trust -keystore keytool-trust.p12 -storetype PKCS12
trust -keystore keytool-trust.jks -storetype JKS

# The same by Bouncy Castle (Debian's libbcprov-java), which writes BER, and stores with an empty password.
cat > "$work/Copy.java" <<'JAVA'
import java.io.File;
import java.io.FileOutputStream;
import java.security.KeyStore;
import org.bouncycastle.jce.provider.BouncyCastleProvider;

class Copy {
    public static void main(String[] none) throws Exception {
        char[] password = "storepass".toCharArray();
        KeyStore from = KeyStore.getInstance(new File("openssl.p12"), password);
        var chain = from.getCertificateChain("server");
        for (String kind : new String[] {"", "-empty", "-trust"}) {
            KeyStore to = KeyStore.getInstance("PKCS12", new BouncyCastleProvider());
            to.load(null, null);
            if (kind.equals("-trust")) {
                to.setCertificateEntry("authority", chain[1]);
            } else {
                to.setKeyEntry("server", from.getKey("server", password), null, chain);
            }
            try (var out = new FileOutputStream("bouncy-castle" + kind + ".p12")) {
                to.store(out, kind.equals("-empty") ? new char[0] : password);
            }
        }
    }
}
JAVA
java -cp "${BCPROV:-/usr/share/java/bcprov.jar}" "$work/Copy.java"
openssl pkcs12 -export -in server.pem -passout pass: -out openssl-empty.p12

# Chains that rcgen cannot make, all below chain-root.pem. below NAME ISSUER OPTION...: NAME.pem, with the chain of its issuer.
openssl req -x509 -newkey rsa:2048 -nodes -keyout "$work/chain-root.key" -subj /CN=chain-root -days $days -sha1 -out chain-root.pem
cp chain-root.pem "$work/chain-root.crt"
below() {
    name=$1 issuer=$2
    shift 2
    openssl req -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout "$work/$name.key" -subj "/CN=$name" |
        openssl x509 -req -CA "$work/$issuer.crt" -CAkey "$work/$issuer.key" -days $days "$@" -out "$work/$name.crt"
    cat "$work/$issuer.crt" >> "$work/$name.crt"
    cat "$work/$name.key" "$work/$name.crt" > "$name.pem"
}
echo basicConstraints=CA:TRUE > "$work/ca"
echo basicConstraints=CA:FALSE > "$work/leaf"
below intermediate chain-root -extfile "$work/ca"
below version-1-below-intermediate intermediate
below signed-by-version-1 version-1-below-intermediate -extfile "$work/leaf"
below sha-1 chain-root -sha1 -extfile "$work/leaf"
below version-1-sha-1 intermediate -sha1
rm intermediate.pem

# A certificate that has been good for a year, and is no more.
keytool -genkeypair -alias old -keyalg EC -groupname secp256r1 -dname "CN=localhost" -ext san=dns:localhost \
    -startdate -2y -validity 365 -keystore expired.p12 -storetype PKCS12 -storepass storepass

# Names, and how Java writes them.
mkdir -p names
number=0
name() {
    number=$((number + 1))
    openssl req -x509 -utf8 -new -key "$work/server.key" -days $days -multivalue-rdn "$@" -out "$(printf 'names/%02d.pem' $number)"
}
name -subj '/C=DE/ST=Berlin/L=Mitte/O=Ottla/OU=Letters/CN=alice'
name -subj '/DC=example/DC=ottla/UID=42/street=Main Street 1/CN=bob'
name -subj '/emailAddress=bob@example.org/CN=bob'
name -subj '/CN=a,b\+c"d\\e<f>g;h=i#j'
name -subj '/O= both ends /CN=#first'
name -subj '/CN=Zoë Ωmega 日本'
name -subj '/O=one+OU=two+CN=three/serialNumber=7/title=Dr.'
name -subj '/CN=one/CN=two'
printf '[req]\nstring_mask=nombstr\ndistinguished_name=names\n[names]\n' > "$work/old.cnf"
name -config "$work/old.cnf" -subj '/O=Grüße/CN=an old kind of text'
cat > "$work/Names.java" <<'JAVA'
import java.io.FileInputStream;
import java.io.PrintStream;
import java.security.cert.CertificateFactory;
import java.security.cert.X509Certificate;

class Names {
    public static void main(String[] paths) throws Exception {
        PrintStream out = new PrintStream(System.out, true, "UTF-8");
        for (String path : paths) {
            try (FileInputStream in = new FileInputStream(path)) {
                X509Certificate read = (X509Certificate) CertificateFactory.getInstance("X.509").generateCertificate(in);
                out.println(read.getSubjectX500Principal().getName());
            }
        }
    }
}
JAVA
java "$work/Names.java" names/*.pem > names/java.txt
