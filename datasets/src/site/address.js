// Without a password and a query, which can be secrets.
const folder = location.pathname.replace(/index\.html$/, "");
const address = `${location.protocol}//${location.host}${folder}`;
const isPlain = /^[\w:/.~%-]+$/.test(address);
document.getElementById("address").textContent = isPlain ? address : `'${address.replaceAll("'", "%27")}'`;
