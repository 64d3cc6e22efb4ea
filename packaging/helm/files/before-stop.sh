# A pod that will not come back hands off its data. If that is not known, or all pods go, it keeps its place.
account=/var/run/secrets/kubernetes.io/serviceaccount
wanted=$(printf 'Authorization: Bearer %s' "$(cat $account/token)" |
    curl --fail --silent --show-error --max-time 5 --retry 3 --retry-connrefused --header @- \
        --cacert $account/ca.crt "$SCALE_URL" |
    tr -d ' \n' | sed -n 's/.*"spec":{"replicas":\([0-9]*\).*/\1/p')
# New clients go to other nodes meanwhile.
sleep 5
if [ "${wanted:-0}" -gt 0 ] && [ "${NETDB_NAME##*-}" -ge "$wanted" ]; then
    # With TLS, the node's own certificate is accepted under any name.
    export NETDB_TLS_CA="${NETDB_TLS_CERT:-}"
    exec netdb leave --yes
fi
