// Prints each post that has the token as a line of JSON. Usage: node express.cjs PORT
const express = require("express");

const app = express();
app.post("/orders", express.json(), express.text(), (request, response) => {
  if (request.get("Authorization") !== "Bearer billing") return response.sendStatus(401);
  const shop = decodeURIComponent(request.get("Sorcha-Header-Shop"));
  console.log(JSON.stringify({ id: request.get("ce-id"), shop, body: request.body }));
  response.sendStatus(204);
});
app.listen(Number(process.argv[2]), "127.0.0.1");
