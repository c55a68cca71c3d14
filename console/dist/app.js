document.body.textContent = "Callboard";
