//! Each option and each usual environment variable has its effect, or stops the start.
use super::*;

const KEYS: [(&str, &str); 2] = [("access_key_id", "id"), ("secret_access_key", SECRET)];

/// Reads `name=value` pairs with spaces between them.
fn pairs(text: &str) -> Vec<(&str, &str)> {
    text.split_whitespace().map(|pair| pair.split_once('=').unwrap()).collect()
}

#[test]
fn a_setting_without_effect_stops_the_start() {
    with_server(async |env, server| {
        let keys = "AWS_ACCESS_KEY_ID=id AWS_SECRET_ACCESS_KEY=s";
        let program = TestFile::new(&env, "[default]\ncredential_process = vault");
        let config = format!("AWS_CONFIG_FILE={}", program.path);
        let from_url = r#"service_account_key={"type":"external_account","credential_source":{"url":"x"}}"#;
        #[rustfmt::skip]
        let cases = [
            ("s3", "access_key_id=i secret_access_key=s role_arn=r", "", "role_arn, secret_access_key belong to different"),
            ("s3", "role_arn=r", keys, "option role_arn has no effect without web_identity_token_file"),
            ("s3", "session_token=t", "", "without access_key_id and secret_access_key"),
            ("s3", "access_key_id=i secret_access_key=s skip_signature=true", "", "different kinds"),
            ("s3", "sse_kms_key_id=k server_side_encryption=AES256", keys, "sse_kms_key_id has no effect"),
            ("s3", "sse_kms_key_id=k server_side_encryption=sse-c", keys, "with the encryption sse-c"),
            ("s3", "sse_customer_key_base64=a2V5", keys, "without server_side_encryption=sse-c"),
            ("s3", "sse_bucket_key_enabled=true", keys, "without sse_kms_key_id"),
            ("s3", "region=a default_region=b", keys, "differ in region"),
            ("s3", "copy_if_not_exists=multipart", keys, "no option copy_if_not_exists"),
            ("s3", "endpoint=http://host allow_http=no", keys, "allow_http is false"),
            ("s3", "endpoint=http://host virtual_hosted_style_request=true", keys, "must name the bucket"),
            ("s3", "endpoint_file=/nowhere", keys, "no option endpoint_file"),
            ("s3", &format!("secret_access_key_file={SECRET}"), "", "secret_access_key_file names a file that cannot"),
            ("s3", "", &format!("{keys} AWS_CA_BUNDLE={}", program.path), "ca_file cannot be used"),
            ("s3", "", &format!("{keys} AWS_ROLE_ARN=r"), "variable AWS_ROLE_ARN has no effect"),
            ("s3", "", &format!("{keys} AWS_USE_FIPS_ENDPOINT=true"), "or set the option endpoint"),
            ("s3", "", &format!("{keys} AWS_PROXY_URL=http://proxy"), "variable AWS_PROXY_URL"),
            ("s3", "", &format!("{config} HOME=/nowhere AWS_PROFILE=other"), "has the AWS profile other"),
            ("s3", "", &format!("{config} HOME=/nowhere"), "setting credential_process"),
            ("s3", "", "AWS_EC2_METADATA_DISABLED=true", "unset AWS_EC2_METADATA_DISABLED"),
            ("az", "account_name=a account_key=a2V5 sas_token=sig=s", "", "different kinds"),
            ("az", "account_name=a account_key=a2V5 credential_type=managed_identity", "", "option credential_type"),
            ("az", "account_name=a client_id=c", "AZURE_CLIENT_SECRET=s", "without tenant_id"),
            ("az", "account_name=a", "AZURE_CLIENT_CERTIFICATE_PATH=/c", "variable AZURE_CLIENT_CERTIFICATE_PATH"),
            ("az", "", "AZURE_STORAGE_CONNECTION_STRING=UseDevelopmentStorage=true", "part that is not supported"),
            ("az", "", "AZURE_STORAGE_ACCOUNT=a AZURE_STORAGE_CONNECTION_STRING=AccountName=b", "differ in account_name"),
            ("gs", "bearer_token=t service_account=/key", "", "different kinds"),
            ("gs", "bearer_token=t", "STORAGE_EMULATOR_HOST=host", "set the option base_url"),
            ("gs", from_url, "", "needs the field credential_source.file"),
        ];
        for (scheme, options, variables, expected) in cases {
            // With this permission the library would fall back to the machine's identity. Opening sends no request.
            let mut settings = settings(&format!("{scheme}://bucket"), &pairs(options));
            settings.allows_instance_credentials = true;
            let refusal = open(&env, &settings, &pairs(variables)).err().unwrap_or_default();
            assert!(refusal.contains(expected) && !refusal.contains(SECRET), "{options} {variables}: {refusal}");
        }
        assert!(server.contacts.lock().unwrap().is_empty());
    });
}

#[test]
fn settings_reach_the_requests() {
    with_server(async |env, server| {
        let url = server.url();
        let s3 = format!("AWS_ENDPOINT_URL={url} AWS_ACCESS_KEY_ID=id AWS_SECRET_ACCESS_KEY=s");
        let azure = format!("AZURE_STORAGE_CONNECTION_STRING=BlobEndpoint={url};AccountName=a");
        #[rustfmt::skip]
        let cases = [
            ("s3", "sse_kms_key_id=k", &s3, "encryption-aws-kms-key-id: k\r"),
            ("s3", "sse_kms_key_id=k", &s3, "x-amz-server-side-encryption: aws:kms\r"),
            ("s3", "server_side_encryption=aws:kms", &format!("{s3} AWS_SSE_KMS_KEY_ID=k"), "kms-key-id: k\r"),
            ("s3", "server_side_encryption=sse-c sse_customer_key_base64=a2V5", &s3, "customer-key: a2V5\r"),
            ("s3", "", &format!("{s3} AWS_DEFAULT_REGION=south AWS_REGION=north"), "/north/s3/"),
            ("s3", "access_key_id=own secret_access_key=o", &format!("{s3} AWS_PROFILE=none"), "Credential=own/"),
            ("az", "", &format!("{azure};AccountKey={SECRET};"), "SharedKey a:"),
            ("az", "", &format!("{azure};SharedAccessSignature=sv=1&sig=s"), "?sv=1&sig=s "),
            ("az", &format!("endpoint={url}"), &format!("AZURE_STORAGE_ACCOUNT=b AZURE_STORAGE_KEY={SECRET}"), "SharedKey b:"),
            ("gs", &format!("base_url={url}"), &"GOOGLE_OAUTH_ACCESS_TOKEN=t".to_owned(), "Bearer t\r"),
        ];
        for (scheme, options, variables, expected) in cases {
            let store = open(&env, &settings(&format!("{scheme}://bucket"), &pairs(options)), &pairs(variables));
            let request = server.write_to(&*store.unwrap()).await;
            assert!(request.contains(expected), "{options} {variables}: {request}");
        }

        let options = [KEYS[0], KEYS[1], ("endpoint", &url), ("checksum_algorithm", "none")];
        let store = open(&env, &settings("s3://bucket", &options), &[]).unwrap();
        assert!(!server.write_to(&*store).await.contains("checksum"));
    });
}

#[test]
fn the_variables_of_a_workload_identity_need_no_metadata_address() {
    with_server(async |env, server| {
        let url = server.url();
        let token = TestFile::new(&env, "of-pod");
        let path = &token.path;
        let irsa = format!("AWS_ROLE_ARN=r AWS_WEB_IDENTITY_TOKEN_FILE={path} AWS_ENDPOINT_URL_STS={url}");
        let entra = format!(
            "AZURE_STORAGE_ACCOUNT=a AZURE_CLIENT_ID=c AZURE_TENANT_ID=t AZURE_FEDERATED_TOKEN_FILE={path} \
             AZURE_AUTHORITY_HOST={url}"
        );
        for (bucket, variables) in [("s3://bucket", irsa), ("az://bucket", entra)] {
            let store = open(&env, &settings(bucket, &[("endpoint", &url)]), &pairs(&variables)).unwrap();
            server.respond(400, "", r#"{"error": "invalid_client"}"#);
            let error = store.get("a", None).await.unwrap_err().to_string();
            assert!(error.contains("400 invalid_client. Check the credentials"), "{error}");
            assert!(server.last_request().contains("=of-pod"));
        }
    });
}

#[test]
fn an_external_account_exchanges_the_current_token_of_its_file() {
    with_server(async |env, server| {
        let url = server.url();
        let token = TestFile::new(&env, "first\n");
        let store_with = |more: &str| {
            let account = format!(
                r#"{{"type": "external_account", "audience": "pool", "subject_token_type": "jwt", {more}
                    "token_url": "{url}/token", "credential_source": {{"file": "{}"}}}}"#,
                token.path
            );
            let file = TestFile::new(&env, &account);
            let variables = [("GOOGLE_APPLICATION_CREDENTIALS", &*file.path)];
            (open(&env, &settings("gs://bucket", &[("base_url", &url)]), &variables).unwrap(), file)
        };
        let request = |index: usize| server.requests.lock().unwrap()[index].clone();

        let (store, _file) = store_with("");
        server.respond(200, "", r#"{"access_token": "short", "expires_in": 0}"#);
        assert!(server.write_to(&*store).await.contains("Bearer short\r"));
        assert!(request(0).contains("&audience=pool&") && request(0).ends_with("&subject_token=first"));

        token.write("second");
        server.respond(200, "", r#"{"access_token": "long", "expires_in": 3600}"#);
        for _ in 0..2 {
            assert!(server.write_to(&*store).await.contains("Bearer long\r"));
        }
        assert!(request(2).ends_with("&subject_token=second"));

        let (store, _file) = store_with(&format!(r#""service_account_impersonation_url": "{url}/as","#));
        server.respond(200, "", r#"{"access_token": "federated"}"#);
        server.respond(200, "", r#"{"accessToken": "of-account"}"#);
        assert!(server.write_to(&*store).await.contains("Bearer of-account\r"));
        assert!(request(6).starts_with("POST /as ") && request(6).contains("Bearer federated\r"));
    });
}
